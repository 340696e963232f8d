package logexport

import (
	"context"
	"log/slog"
	"net/http"
	"path/filepath"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
	"github.com/slipway-ci/slipway/shared/runs/otlp/otlptest"
	"github.com/slipway-ci/slipway/shared/service"
)

var instance = &service.Assignment{ID: "i1", Key: service.Key{Environment: "prod", Service: "api"}, Tenant: "shop", Release: "r3"}

func configFor(t *testing.T, endpoint string) Config {
	return Config{Receiver: otlp.Receiver{Endpoint: endpoint}, File: filepath.Join(t.TempDir(), "exported.json"), Log: slog.New(slog.DiscardHandler)}
}

func start(t *testing.T, e *Exporter) (stop func()) {
	tasks := lifecycle.NewTasks(t.Context())
	tasks.Go("export", func(ctx context.Context) { _ = e.Run(ctx) })
	stop = func() { _ = tasks.Stop() }
	t.Cleanup(stop)
	return stop
}

func TestLinesOutlastAnOutageAndARestart(t *testing.T) {
	t.Parallel()
	receiver := otlptest.New(t)
	receiver.Fail(http.StatusServiceUnavailable)
	cfg := configFor(t, receiver.URL)
	e := New(cfg)
	emit, at := e.Open(instance)
	const lines = 2*batchLines + 1
	for i := range lines {
		at = at.Add(time.Microsecond)
		emit(t.Context(), service.LogLine{At: at, Text: strconv.Itoa(i) + "\xff", Stderr: true})
	}
	stop := start(t, e)
	testkit.Eventually(t, "the receiver has refused a request", func() bool { return receiver.Refused() > 0 })
	receiver.Fail(0)
	testkit.Eventually(t, "all lines are exported", func() bool { return e.positions.of(instance.ID).Equal(at) })
	stop()

	got := receiver.Logs()
	if len(got) != lines || !got[lines-1].At.Equal(at) {
		t.Fatalf("received %d lines, want %d", len(got), lines)
	}
	for i, l := range got {
		if l.Body != strconv.Itoa(i)+"\uFFFD" {
			t.Fatalf("line %d is %q", i, l.Body)
		}
	}
	for key, want := range map[string]string{
		"service.name": "api", "service.version": "r3", "slipway.tenant": "shop", "deployment.environment.name": "prod", "log.iostream": "stderr",
	} {
		if got[0].Attributes[key] != want {
			t.Errorf("%s is %q, want %q", key, got[0].Attributes[key], want)
		}
	}
	if _, after := New(cfg).Open(instance); !after.Equal(at) {
		t.Errorf("the next agent reads from %v, want %v", after, at)
	}
}

func TestInstancesInOneBatchKeepTheirAttributes(t *testing.T) {
	t.Parallel()
	receiver := otlptest.New(t)
	e := New(configFor(t, receiver.URL))
	other := &service.Assignment{ID: "i2", Tenant: "bank"}
	for _, a := range []*service.Assignment{instance, other, instance} {
		emit, _ := e.Open(a)
		emit(t.Context(), service.LogLine{At: time.Now(), Text: string(a.Tenant)})
	}
	start(t, e)
	testkit.Eventually(t, "all lines arrive", func() bool { return len(receiver.Logs()) == 3 })
	for _, l := range receiver.Logs() {
		if l.Attributes["slipway.tenant"] != l.Body {
			t.Errorf("a line of %s has the attributes %v", l.Body, l.Attributes)
		}
	}
}

func TestARejectedBatchIsDroppedOnce(t *testing.T) {
	t.Parallel()
	receiver := otlptest.New(t)
	receiver.Fail(http.StatusBadRequest)
	e := New(configFor(t, receiver.URL))
	start(t, e)
	emit, _ := e.Open(instance)
	emit(t.Context(), service.LogLine{At: time.Now(), Text: "rejected"})
	testkit.Eventually(t, "the line is dropped", func() bool { return e.Dropped() == 1 })
	receiver.Fail(0)
	emit(t.Context(), service.LogLine{At: time.Now(), Text: "next"})
	testkit.Eventually(t, "a line arrives", func() bool { return len(receiver.Logs()) > 0 })
	if got := receiver.Logs(); got[0].Body != "next" {
		t.Errorf("received %+v", got)
	}
}

func TestAReaderWaitsOnlyOnceForAStalledReceiver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		e := New(configFor(t, "")) // nothing takes lines from its queue
		emit, _ := e.Open(instance)
		began := time.Now()
		for range queueLines + 1000 {
			emit(t.Context(), service.LogLine{Text: "line"})
		}
		if took := time.Since(began); took != fullWait || e.Dropped() != 1000 {
			t.Errorf("dropped %d lines in %v", e.Dropped(), took)
		}
	})
}

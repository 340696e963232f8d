package instance

import (
	"log/slog"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestUsageSamples(t *testing.T) {
	t.Parallel()
	var u usage
	steady := telemetry.Values{Intervals: 2, Seconds: 10, CPUSeconds: 1, ByteSeconds: 1000, PeakMemory: 100}
	starting := steady
	starting.Starting = true
	for i, step := range []struct {
		state         service.State
		restarts, cpu int
		want          telemetry.Values
	}{
		{service.StateStarting, 0, 20, telemetry.Values{}},
		{service.StateHealthy, 0, 21, starting},
		{service.StateHealthy, 0, 22, starting},
		{service.StateHealthy, 0, 23, starting},
		{service.StateHealthy, 0, 24, starting},
		{service.StateHealthy, 0, 25, steady},
		{service.StateHealthy, 2, 30, telemetry.Values{Restarts: 2, Starting: true}}, // the CPU of another container
		{service.StateHealthy, 2, 31, starting},
	} {
		now := time.Unix(int64(1000+10*i), 0)
		r := reading{at: now, cpu: time.Duration(step.cpu) * time.Second, memory: 100}
		if got := u.next(now, service.Status{State: step.state, Restarts: step.restarts}, r); got != step.want {
			t.Errorf("step %d: got %+v, want %+v", i, got, step.want)
		}
	}
}

func TestAccessLogSearchCannotGuessASecret(t *testing.T) {
	t.Parallel()
	m := &Manager{cfg: Config{Log: slog.New(slog.DiscardHandler)}}
	rec := record{Assignment: service.Assignment{ID: "i"}, Secrets: map[string][]byte{"hook": []byte("correct-horse")}}
	m.workers = map[service.InstanceID]*worker{"i": newWorker(m, rec, true)}
	for search, want := range map[string]bool{"/hooks/": true, "correct": false} {
		line := service.LogLine{At: time.Unix(1, 0), Text: "POST /hooks/correct-horse 200"}
		selects := (&console{m: m}).accessFilter(&service.ConsoleRequest{Logs: &service.LogQuery{Search: search}})
		if got := selects(&line); got != want || line.Text != "POST /hooks/*** 200" {
			t.Errorf("a search for %s selects %q: %v", search, line.Text, got)
		}
	}
}

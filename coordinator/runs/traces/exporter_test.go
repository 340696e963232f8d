package traces

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/otlp"
	"github.com/slipway-ci/slipway/shared/runs/otlp/otlptest"
	"github.com/slipway-ci/slipway/shared/service"
)

type bed struct {
	*testing.T
	*statetest.Proposer
	receiver *otlptest.Receiver
	metrics  *metric.Set
	exporter *Exporter
	endTerm  func()
}

func newBed(t *testing.T) *bed {
	t.Parallel()
	b := &bed{T: t, Proposer: &statetest.Proposer{Store: state.New()}, receiver: otlptest.New(t), metrics: metric.New(), endTerm: func() {}}
	b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	b.must(&state.RaiseLevel{Level: state.Level})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	b.exporter = New(Config{
		Receiver: otlp.Receiver{Endpoint: b.receiver.URL + "/", Headers: map[string]string{"authorization": "Bearer key"}},
		Store:    b.Store, Proposer: b, WebURL: func() string { return "https://ci.test" }, Metrics: b.metrics, Log: slog.New(slog.DiscardHandler),
	})
	b.failRun("before")
	b.elect()
	t.Cleanup(func() { b.endTerm() })
	b.awaitExport()
	return b
}

func (b *bed) must(op state.Op) {
	b.Helper()
	if _, err := b.Propose(b.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		b.Fatalf("%s: %v", op.Name(), err)
	}
}

func (b *bed) elect() {
	b.endTerm()
	tasks := lifecycle.NewTasks(b.Context())
	tasks.Go("traces", func(ctx context.Context) { _ = b.exporter.Run(ctx, reconciletest.Monitor()) })
	b.endTerm = func() { _ = tasks.Stop() }
}

// awaitExport waits until the stored cursor has passed all events.
func (b *bed) awaitExport() {
	b.Helper()
	testkit.Eventually(b.T, "the events are exported", func() bool {
		v, left := b.Store.View(), false
		v.Events(state.Exported(v), func(state.EventCursor, time.Time, *ci.Event) bool { left = true; return false })
		return !left
	})
}

func (b *bed) failRun(id ci.RunID) {
	w := &ci.Workflow{Name: "ci", Steps: []ci.Step{{ID: "unit", Run: "login hunter2", Executor: ci.ExecutorProcess}}}
	hash, parts, err := state.PackWorkflow(w)
	if err != nil {
		b.Fatal(err)
	}
	b.must(&parts[0])
	b.must(&state.CreateRun{Run: ci.Run{ID: id, Tenant: "shop", WorkflowHash: hash, Source: ci.Source{Repo: "https://ann:hunter2@hub.test/api", SHA: "abc"}}})
	b.must(&state.EndStep{Run: id, Step: "unit", Generation: 1, State: ci.StepFailed, Message: "bad \xff byte"})
	b.must(&state.SetRun{Run: id, State: ci.RunFailed})
}

func (b *bed) wantRuns(want ...string) {
	b.Helper()
	var got []string
	for _, s := range b.receiver.Spans() {
		if s.Parent == "" {
			got = append(got, s.Attributes["cicd.pipeline.run.id"])
		}
	}
	if !slices.Equal(got, want) {
		b.Errorf("received the runs %q, want %q", got, want)
	}
}

func (b *bed) wantMetric(line string) {
	b.Helper()
	res := httptest.NewRecorder()
	b.metrics.Handler().ServeHTTP(res, httptest.NewRequest(http.MethodGet, "/", nil))
	if !strings.Contains(res.Body.String(), line) {
		b.Errorf("the metrics lack %s", line)
	}
}

func TestRunsAndPromotionsBecomeLinkedTraces(t *testing.T) {
	b, prod := newBed(t), service.Key{Environment: "prod", Service: "api"}
	b.failRun("build")
	b.must(&state.PutEnvironment{Environment: service.Environment{Name: "prod"}, Create: true})
	b.must(&state.CreateRelease{Release: service.Release{ID: "r", Tenant: "shop", Image: "api", Run: "build", File: service.File{Service: "api"}}})
	b.must(&state.RequestPromotion{Request: promotion.Request{ID: "p", Key: prod, Via: promotion.ViaPromote, Release: "r"}})
	advance := func(to promotion.State) {
		v := b.Store.View()
		p := v.Promotion("p")
		b.must(&state.AdvancePromotion{ID: "p", From: p.State, Version: p.Version, To: to, Decision: &p.Decision, Inputs: v.GateInputs(p)})
	}
	advance(promotion.Deploying)
	b.must(&state.EndDeployment{Key: prod, Number: 1, Phase: service.PhaseFailed, Reason: "unhealthy"})
	advance(promotion.Failed)
	b.awaitExport()

	var got []string
	spans, names := b.receiver.Spans(), map[string]string{}
	for _, s := range spans {
		names[s.Trace+"/"+s.ID] = s.Name
	}
	for _, s := range spans {
		got = append(got, fmt.Sprintf("%s < %s, failed %t", s.Name, names[s.Trace+"/"+s.Parent], s.Failed))
		if s.Attributes["slipway.tenant"] != "shop" || s.Attributes["service.name"] != "slipway" || s.Start.Year() < 2000 || s.End.Before(s.Start) {
			t.Errorf("span %+v", s)
		}
	}
	want := []string{
		"ci < , failed true", "unit < ci, failed true",
		"promote api to prod < , failed true", "gates < promote api to prod, failed false", "deployment < promote api to prod, failed true",
	}
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	if links := spans[2].Links; len(links) != 1 || names[links[0]] != "ci" {
		t.Errorf("the promotion links to %v", links)
	}
	if strings.Contains(fmt.Sprint(spans), "hunter2") || b.receiver.Header("Authorization") != "Bearer key" {
		t.Errorf("spans %v with the header %q", spans, b.receiver.Header("Authorization"))
	}
}

func TestTracesOutlastAnOutageAndALeader(t *testing.T) {
	b := newBed(t)
	b.failRun("first")
	b.awaitExport()
	b.receiver.Fail(http.StatusServiceUnavailable)
	b.failRun("second")
	testkit.Eventually(t, "the receiver has refused a request", func() bool { return b.receiver.Refused() > 0 })
	b.elect()
	b.receiver.Fail(0)
	b.awaitExport()
	b.wantRuns("first", "second")
	b.wantMetric(`slipway_otlp_traces_total{result="sent"} 2`)
}

func TestRejectedAndExpiredTracesAreDropped(t *testing.T) {
	b := newBed(t)
	b.receiver.Fail(http.StatusBadRequest)
	b.failRun("rejected")
	b.awaitExport()

	b.endTerm()
	b.receiver.Fail(http.StatusServiceUnavailable)
	b.Stamp = func(uint64) state.Stamp { return state.Stamp{Wall: time.Now().Add(-2 * maxAge)} }
	b.failRun("expired")
	b.Stamp = nil
	b.elect()
	b.awaitExport()

	b.receiver.Fail(0)
	b.failRun("next")
	b.awaitExport()
	b.wantRuns("next")
	b.wantMetric(`slipway_otlp_traces_total{result="dropped"} 2`)
}

package usage

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/runs/archive"
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

const root, prefix = "s3://b/c1", "c1/usage/"

var everything = Query{Visible: func(ci.TenantID) bool { return true }, Since: "400d"}

// fixture is a cluster with the tenants a and b, one agent, and a workflow with the step s.
type fixture struct {
	*statetest.Proposer
	t       testing.TB
	bucket  *objectstoretest.Fake
	archive *archive.Archive
}

func newFixture(t testing.TB) *fixture {
	f := &fixture{t: t, Proposer: &statetest.Proposer{Store: state.New()}, bucket: objectstoretest.Memory()}
	f.archive = archive.New(f.bucket, root, func() []byte { return []byte("seed") })
	f.do(&state.InitCluster{ID: "c1", Seed: []byte("seed")},
		&state.CreateTenant{Tenant: ci.Tenant{ID: "a"}}, &state.CreateTenant{Tenant: ci.Tenant{ID: "b"}},
		&state.RegisterAgent{Agent: ci.Agent{ID: "h1", Name: "builder", BootID: "b", Slots: 9}})
	return f
}

func (f *fixture) check(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) do(ops ...state.Op) {
	f.t.Helper()
	for _, op := range ops {
		_, err := f.Propose(f.t.Context(), state.Command{Actor: ci.System, Op: op})
		f.check(err)
	}
}

func (f *fixture) history(bucket objectstore.Bucket, view func() *state.View) *History {
	return New(Config{
		Bucket: bucket, Root: root, Prefix: prefix, View: view, Archived: f.archive.Run,
		Results: results.New(bucket, root), Log: slog.New(slog.DiscardHandler),
	})
}

// start runs a loop until the returned function is called, or the test ends.
func (f *fixture) start(loop func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { _ = loop(ctx) })
	stop = func() {
		cancel()
		wg.Wait()
	}
	f.t.Cleanup(stop)
	return stop
}

// keep archives all finished runs but one, and that one after an hour. With a nil History, it acts as a released version.
func (f *fixture) keep(h *History) (stop func()) {
	k := &archive.Keeper{
		Archive: f.archive, Source: f.Store, Proposer: f, Log: slog.New(slog.DiscardHandler),
		Policy: archive.Policy{Runs: time.Hour, MaxRuns: 1}.WithDefaults(),
	}
	if h != nil {
		k.Recorder = h
	}
	return f.start(k.Run)
}

// advance moves the clock of a synctest bubble.
func advance(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

func (f *fixture) create(tenant ci.TenantID) ci.RunID {
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "w", Steps: []ci.Step{{ID: "s", Run: "true"}}})
	f.check(err)
	run := ci.RunID(id.New())
	f.do(&parts[0], &state.CreateRun{Run: ci.Run{ID: run, Tenant: tenant, WorkflowHash: hash}})
	return run
}

// fail lets the step of a run wait, execute and fail.
func (f *fixture) fail(run ci.RunID, wait, duration time.Duration) {
	at := ci.AttemptID(id.New())
	f.do(&state.QueueAttempt{Run: run, Step: "s", Attempt: at})
	advance(wait)
	f.do(&state.AssignAttempt{Run: run, Step: "s", Attempt: at, Agent: "h1"})
	a := f.Store.View().Run(run).Step("s").Last()
	f.do(&state.AcceptAttempt{Run: run, Step: "s", Attempt: at, Fence: a.Fence, Agent: "h1"})
	started := time.Now()
	advance(duration)
	f.do(&state.ReportAttempt{
		Run: run, Step: "s", Attempt: at, Fence: a.Fence, Agent: "h1", Phase: state.PhaseFinal,
		Outcome: ci.AttemptFailed, Exited: true, ExitCode: 1, StartedAt: started, FinishedAt: time.Now(),
	}, &state.EndStep{Run: run, Step: "s", Generation: a.Generation, State: ci.StepFailed, Result: at}, &state.SetRun{Run: run, State: ci.RunFailed})
}

func (f *fixture) usage(h *History, by string) *Report {
	f.t.Helper()
	report, err := h.Usage(f.t.Context(), everything, by)
	f.check(err)
	return report
}

// finishedRun returns a run with one step, outside the state.
func finishedRun(tenant ci.TenantID, workflow, step string, attempts ...*ci.Attempt) *ci.Run {
	for _, a := range attempts {
		a.ID = ci.AttemptID(id.New())
	}
	return &ci.Run{
		ID: ci.RunID(id.New()), Tenant: tenant, Workflow: &ci.Workflow{Name: workflow, Steps: []ci.Step{{ID: step}}},
		Steps: []*ci.StepRun{{ID: step, Attempts: attempts}},
	}
}

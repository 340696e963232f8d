package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// historyState builds a state with the tenants shop and billing, and many runs without attempts.
type historyState struct {
	tb    testing.TB
	store *state.Store
	do    func(state.Op)
}

func newHistoryState(tb testing.TB) historyState {
	l := newLog(state.New())
	s := historyState{tb: tb, store: l.Store, do: func(op state.Op) {
		tb.Helper()
		_, err := l.Propose(tb.Context(), state.Command{Actor: ci.System, Op: op})
		if err != nil {
			tb.Fatal(err)
		}
	}}
	s.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	s.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "billing"}})
	return s
}

// add creates a run of a workflow, and ends it in a state.
func (s historyState) add(r ci.Run, workflow string, end ci.RunState) string {
	s.tb.Helper()
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: workflow, Steps: []ci.Step{{ID: "build"}}})
	if err != nil {
		s.tb.Fatal(err)
	}
	if s.store.View().Workflow(hash) == nil {
		s.do(&parts[0])
	}
	r.ID = ci.RunID(id.New())
	r.WorkflowHash = hash
	r.Unchanged = []string{"build"} // skipped, with the result of an earlier commit
	s.do(&state.CreateRun{Run: r})
	s.do(&state.SetRun{Run: r.ID, State: end})
	return string(r.ID)
}

// dashboard serves a viewer of shop. It has no archive, so reading one would panic.
func (s historyState) dashboard() dashboardService {
	viewer := func(context.Context) Caller {
		return Caller{Actor: ci.Actor{Name: "ada"}, Role: ci.RoleViewer, Tenant: "shop"}
	}
	return dashboardService{New(Config{Cluster: singleMember(), Info: Info{Node: "n1"}, Store: s.store, Caller: viewer, Explainer: &explainer{}})}
}

func shopRun(repo, branch string) ci.Run {
	return ci.Run{Tenant: "shop", Source: ci.Source{Repo: "https://example.com/acme/" + repo, Branch: branch, SHA: someSHA}}
}

func withFortyWorkflows(tb testing.TB, runs int) historyState {
	s := newHistoryState(tb)
	for i := range runs {
		s.add(shopRun(fmt.Sprint("repo-", i%10), "main"), fmt.Sprint("workflow-", i/10%4), ci.RunPassed)
	}
	return s
}

func TestHomeHasARowForEachWorkflowOfEachRepository(t *testing.T) {
	t.Parallel()
	s := newHistoryState(t)
	s.add(shopRun("web", "main"), "ci", ci.RunPassed)
	s.add(shopRun("web", "main"), "ci", ci.RunFailed)
	failed := s.add(shopRun("web", "main"), "ci", ci.RunFailed)
	var newest string
	for range 40 {
		newest = s.add(shopRun("web", "feature"), "ci", ci.RunPassed)
	}
	s.add(shopRun("api", "main"), "ci", ci.RunFailed)
	s.add(shopRun("api", "main"), "ci", ci.RunPassed)
	s.add(shopRun("api", "feature"), "ci", ci.RunFailed)
	s.add(shopRun("api", "main"), "ci-nightly", ci.RunPassed)
	inDirectory := shopRun("api", "main")
	inDirectory.Dir = "worker"
	s.add(inDirectory, "ci", ci.RunPassed)
	foreign := shopRun("api", "main")
	foreign.Tenant = "billing"
	s.add(foreign, "ci", ci.RunFailed)

	home, err := s.dashboard().GetHome(t.Context(), &pb.GetHomeRequest{Workflows: true})
	if err != nil {
		t.Fatal(err)
	}
	var rows []string
	for _, w := range home.GetWorkflows() {
		run, stats := w.GetHistory().GetLatest(), w.GetHistory().GetStats()
		rows = append(rows, fmt.Sprintf("%s %s [%s] %s: %d passed, %d failed, %d on main", run.GetTenant(), run.GetChange().GetRepository(),
			run.GetDirectory(), run.GetWorkflow(), stats.GetPassed(), stats.GetFailed(), w.GetBroken().GetFailures()))
	}
	want := []string{
		"shop acme/web [] ci: 30 passed, 0 failed, 2 on main",
		"shop acme/api [worker] ci: 1 passed, 0 failed, 0 on main",
		"shop acme/api [] ci-nightly: 1 passed, 0 failed, 0 on main",
		"shop acme/api [] ci: 1 passed, 2 failed, 0 on main",
	}
	if !slices.Equal(rows, want) {
		t.Fatalf("got %q\nwant %q", rows, want)
	}
	web := home.GetWorkflows()[0]
	if web.GetBroken().GetRun().GetId() != failed || web.GetHistory().GetRuns()[0].GetId() != newest {
		t.Errorf("the broken workflow: %v", web)
	}
}

func TestOnlyCommitsOfTheDefaultBranchGiveItsState(t *testing.T) {
	t.Parallel()
	s := newHistoryState(t)
	passed := s.add(shopRun("web", "main"), "ci", ci.RunPassed)
	s.add(shopRun("web", "wip"), "ci", ci.RunFailed)
	local := shopRun("web", "main")
	local.Source.Archive = strings.Repeat("a", 64)
	s.add(local, "ci", ci.RunFailed)

	home, err := s.dashboard().GetHome(t.Context(), &pb.GetHomeRequest{Workflows: true})
	if err != nil || home.GetWorkflows()[0].GetDefaultBranch().GetId() != passed {
		t.Errorf("Home: %v, %v", home, err)
	}
	for branch, failed := range map[string]int32{"": 2, "main": 0} {
		res, err := s.dashboard().GetRunStats(t.Context(), &pb.GetRunStatsRequest{Tenant: "shop", Workflow: "ci", Branch: branch, Details: true})
		if err != nil || res.GetDetails().GetBranches()[0].GetLatest().GetId() != passed || res.GetTotal().GetFailed() != failed {
			t.Errorf("the page for branch %q: %v, %v", branch, res.GetDetails(), err)
		}
	}
}

func TestHomeReadsAsManyRunsWhateverTheirNumber(t *testing.T) {
	t.Parallel()
	s := withFortyWorkflows(t, 40*2*recentRuns)
	v := s.store.View()
	read := 0
	for _, key := range state.WorkflowsOf(v, "shop") {
		read += len(state.LatestOfWorkflow(v, "shop", key, recentRuns))
	}
	if read != 40*recentRuns {
		t.Errorf("read %d of %d runs, want %d", read, v.Runs(), 40*recentRuns)
	}
}

// BenchmarkHome reports the time of Home with 40 workflows at 2,000 and at 50,000 runs. The goal is a ratio of at most 2.
func BenchmarkHome(b *testing.B) {
	sizes := []dashboardService{withFortyWorkflows(b, 2000).dashboard(), withFortyWorkflows(b, 50_000).dashboard()}
	var took [2]time.Duration
	for b.Loop() {
		for i, dashboard := range sizes { // alternating, so that load on the machine affects both alike
			start := time.Now()
			home, err := dashboard.GetHome(b.Context(), &pb.GetHomeRequest{Workflows: true})
			took[i] += time.Since(start)
			if err != nil || len(home.GetWorkflows()) != 40 {
				b.Fatal(len(home.GetWorkflows()), err)
			}
		}
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(took[0].Seconds()*1e3/float64(b.N), "ms/2000-runs")
	b.ReportMetric(took[1].Seconds()*1e3/float64(b.N), "ms/50000-runs")
	b.ReportMetric(float64(took[1])/float64(took[0]), "ratio")
}

func TestWorkflowDetailsKeepRepositoriesApart(t *testing.T) {
	t.Parallel()
	s := newHistoryState(t)
	s.add(shopRun("api", "main"), "ci", ci.RunPassed)
	s.add(shopRun("api", "older"), "ci", ci.RunFailed)
	s.add(shopRun("api", "newer"), "ci", ci.RunPassed)
	s.add(shopRun("web", "main"), "ci", ci.RunFailed)
	s.add(ci.Run{Tenant: "shop"}, "ci", ci.RunFailed)
	for name, c := range map[string]struct {
		repository, directory *string
		branches              []string
		failed                int32
	}{
		"one repository":       {repository: new("acme/api"), branches: []string{"main", "newer", "older"}, failed: 1},
		"without a repository": {repository: new(""), branches: []string{""}, failed: 1},
		"all repositories":     {branches: []string{"main", "", "newer", "older"}, failed: 3},
		"another directory":    {directory: new("worker")},
	} {
		req := &pb.GetRunStatsRequest{Tenant: "shop", Workflow: "ci", Repository: c.repository, Directory: c.directory, Details: true}
		res, err := s.dashboard().GetRunStats(t.Context(), req)
		var branches []string
		for _, history := range res.GetDetails().GetBranches() {
			branches = append(branches, history.GetLatest().GetBranch())
		}
		if err != nil || !slices.Equal(branches, c.branches) || res.GetTotal().GetFailed() != c.failed {
			t.Errorf("%s: branches %q, total %v, %v", name, branches, res.GetTotal(), err)
		}
	}
	_, err := s.dashboard().GetRunStats(t.Context(), &pb.GetRunStatsRequest{Tenant: "shop", Details: true})
	wantErr(t, "no workflow", err, ci.Invalid, "needs a workflow")
}

func TestCleanRetryIsNotFlaky(t *testing.T) {
	t.Parallel()
	step := &ci.StepRun{ID: "build", Generation: 2, Attempts: []*ci.Attempt{
		{Generation: 1, State: ci.AttemptFailed}, {Generation: 2, State: ci.AttemptSucceeded},
	}}
	run := &ci.Run{CleanRetry: true, Steps: []*ci.StepRun{step}, Workflow: &ci.Workflow{Steps: []ci.Step{{Name: "Compile (all)"}}}}
	got := stepOutcomes(run)["build"]
	if got != (stepOutcome{name: "Compile (all)"}) {
		t.Errorf("got %+v", got)
	}
}

func TestStepOutcomes(t *testing.T) {
	t.Parallel()
	start := time.Unix(1000, 0)
	attempt := func(end ci.AttemptState, seconds time.Duration) *ci.Attempt {
		return &ci.Attempt{State: end, StartedAt: start, FinishedAt: start.Add(seconds * time.Second)}
	}
	step := func(attempts ...*ci.Attempt) *ci.StepRun { return &ci.StepRun{Attempts: attempts} }
	passed, failed := attempt(ci.AttemptSucceeded, 5), attempt(ci.AttemptFailed, 60)
	changed := step(failed, passed)
	changed.Override.Env = map[string]string{"FIX": "1"}
	for name, c := range map[string]struct {
		matrix []*ci.StepRun
		want   stepOutcome
	}{
		"the slowest combination":  {[]*ci.StepRun{step(attempt(ci.AttemptSucceeded, 9)), step(passed)}, stepOutcome{seconds: 9}},
		"one failed combination":   {[]*ci.StepRun{step(failed), step(passed)}, stepOutcome{failed: true, seconds: 5}},
		"passed in a retry":        {[]*ci.StepRun{step(failed, passed), step(passed)}, stepOutcome{flaky: true, seconds: 5}},
		"passed with changes":      {[]*ci.StepRun{changed}, stepOutcome{seconds: 5}},
		"passed after a lost host": {[]*ci.StepRun{step(attempt(ci.AttemptLost, 1), passed)}, stepOutcome{seconds: 5}},
		"canceled":                 {[]*ci.StepRun{step(attempt(ci.AttemptCanceled, 1)), step()}, stepOutcome{}},
	} {
		def := ci.Step{Variant: &ci.Variant{Group: "unit"}}
		run := &ci.Run{Steps: c.matrix, Workflow: &ci.Workflow{Steps: slices.Repeat([]ci.Step{def}, len(c.matrix))}}
		if got := stepOutcomes(run)["unit"]; got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

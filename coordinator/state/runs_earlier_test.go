package state

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/runs/earlierrun"
	"github.com/slipway-ci/slipway/shared/ci"
)

func incremental(id string, needs ...string) ci.Step {
	return ci.Step{ID: id, Needs: needs, Workspace: ci.WorkspaceIncremental}
}

func TestChoiceOfTheEarlierRun(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&RaiseLevel{Level: Level})
	w.must(&PutForge{Forge: ci.Forge{Name: "hub"}})
	w.must(&LinkRepo{Repo: ci.Repo{ID: "link", Tenant: "default", Forge: "hub", Name: "a/b", URL: "https://hub.example/a/b.git", DefaultBranch: "main"}})
	hash := w.put(incremental("build"))
	for _, c := range []struct {
		id     ci.RunID
		trust  ci.Trust
		branch string
		fails  bool
		named  ci.RunID
		want   ci.RunID
	}{
		{id: "first", branch: "a"},
		{id: "same-trust", branch: "b", want: "first"},
		{id: "lone-fork", trust: ci.TrustUntrusted, branch: "main"},
		{id: "main", trust: ci.TrustProtected, branch: "main"},
		{id: "main-again", trust: ci.TrustProtected, branch: "main"},
		{id: "failed", branch: "a", fails: true, want: "first"},
		{id: "own-branch", branch: "a", want: "first"},
		{id: "new-branch", branch: "c", want: "main-again"},
		{id: "behind", branch: "d", named: "main", want: "main"},
		{id: "base-is-gone", branch: "e", named: "archived", want: "main-again"},
		{id: "other-fork", trust: ci.TrustUntrusted, branch: "a", want: "main-again"},
		{id: "fork-again", trust: ci.TrustUntrusted, branch: "a", want: "other-fork"},
		{id: "after-fork", branch: "a", want: "own-branch"},
	} {
		w.must(&CreateRun{Earlier: c.named, Run: ci.Run{
			ID: c.id, Tenant: "default", WorkflowHash: hash, Trust: c.trust, Trigger: &ci.Trigger{Repo: "link", File: "ci.yaml"},
			Source: ci.Source{Branch: c.branch, Ref: "refs/heads/" + c.branch},
		}})
		v := w.s.View()
		if v.Run(c.id).EarlierRun != c.want || (c.want != "" && !IsEarlierRun(v, v.Run(c.want))) {
			t.Errorf("run %s starts from %q, want %q", c.id, v.Run(c.id).EarlierRun, c.want)
		}
		if c.fails {
			w.fail(c.id, "build")
			w.must(&SetRun{Run: c.id, State: ci.RunFailed})
			continue
		}
		w.pass(c.id, "build")
		w.must(&SetRun{Run: c.id, State: ci.RunPassed})
	}
	v := w.s.View()
	for id, want := range map[ci.RunID]bool{"first": false, "main": true, "failed": false, "same-trust": true, "main-again": true, "after-fork": true} {
		if IsEarlierRun(v, v.Run(id)) != want {
			t.Errorf("whether later runs can start from %s should be %t", id, want)
		}
	}
}

func TestCleanRetryRepeatsWhatMayHaveEarlierFiles(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&RaiseLevel{Level: Level})
	steps := []ci.Step{def("lint"), incremental("build"), {ID: "pack", Needs: []string{"build"}}, incremental("test", "build")}
	for _, id := range []ci.RunID{"earlier", "run"} {
		w.create(id, steps...)
		for _, step := range []string{"lint", "build", "pack"} {
			w.pass(id, step)
		}
		if id == "earlier" {
			w.pass(id, "test")
			w.must(&SetRun{Run: id, State: ci.RunPassed})
		}
	}
	w.drive("run", "test", ci.AttemptRunning)
	w.fails(&RetryRun{Run: "run", Mode: RetrySteps, Steps: []string{"lint"}, Clean: true}, ci.Conflict)
	w.must(w.report("run", "test", PhaseFinal, ci.AttemptFailed))
	w.end("run", "test", ci.StepFailed, ci.ReasonExitCode)
	w.must(&RetryRun{Run: "run", Mode: RetryFailed, Clean: true})
	w.want("run", "running lint:passed@1 build:pending@2 pack:pending@2 test:pending@2")
	r := w.s.View().Run("run")
	if r.EarlierRun != "" || earlierrun.WhyClean(r) == "" {
		t.Errorf("the run still starts from %q", r.EarlierRun)
	}

	w.create("passed", incremental("build"))
	w.pass("passed", "build")
	w.must(&SetRun{Run: "passed", State: ci.RunPassed})
	w.must(&RetryRun{Run: "passed", Mode: RetryFailed, Clean: true})
	w.want("passed", "running build:pending@2")
	w.fails(&RetryRun{Run: "earlier", Mode: RetryFailed, Clean: true}, ci.Conflict)
}

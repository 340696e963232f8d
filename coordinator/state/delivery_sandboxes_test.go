package state

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

var sandboxOfPull = service.Key{Environment: "beta", Service: "api", Sandbox: "pr-1"}

// sandboxOps follows hostingOps. It begins with the passing run of a pull request.
func sandboxOps(t testing.TB) []Op {
	hash, parts, err := PackWorkflow(&ci.Workflow{Name: "pull", Steps: []ci.Step{{ID: "a"}}})
	if err != nil {
		t.Fatal(err)
	}
	return []Op{
		&LinkRepo{Repo: ci.Repo{ID: "pulls", Tenant: "shop", Name: "https://git.example/pulls", URL: "https://git.example/pulls"}},
		&AdvanceRepo{ID: "pulls", Heads: []ci.Head{{Ref: ci.PullRef(1), Commit: "c", Pull: &ci.PullHead{Number: 1}}}},
		&parts[0],
		&CreateRun{Run: ci.Run{
			ID: "01pull", Tenant: "shop", WorkflowHash: hash, Source: ci.Source{SHA: "c"},
			Trigger: &ci.Trigger{Repo: "pulls", Event: ci.OnPullRequest, Check: "build", PullRequest: 1},
		}},
		&EndStep{Run: "01pull", Step: "a", Generation: 1, State: ci.StepSkipped},
		&SetRun{Run: "01pull", State: ci.RunPassed},
		&StartSandbox{Repo: "pulls", PullRequest: 1, Build: 1, Key: sandboxOfPull, TTL: time.Hour},
		&FinishSandboxBuild{Repo: "pulls", PullRequest: 1, Build: 1, Error: "e"},
		&RemoveSandbox{Repo: "pulls", PullRequest: 1, Reason: "r"},
	}
}

// movePull sets the head of pull request 1.
func (w *world) movePull(repo ci.RepoID, commit string, pull ci.PullHead) {
	w.t.Helper()
	old := cmp.Or(w.s.View().Head(repo, ci.PullRef(1)), &ci.Head{})
	pull.Number = 1
	w.must(&AdvanceRepo{ID: repo, Heads: []ci.Head{{Ref: ci.PullRef(1), Commit: commit, Version: old.Version, Pull: &pull}}})
}

// passPull runs a workflow for pull request 1, and returns the pull request's row.
func (w *world) passPull(repo ci.RepoID, commit string, trust ci.Trust) *Sandbox {
	w.t.Helper()
	run := ci.RunID(fmt.Sprint("01run", w.s.View().Index()))
	w.must(&CreateRun{Run: ci.Run{
		ID: run, Tenant: "shop", WorkflowHash: w.put(ci.Step{ID: "a"}), Source: ci.Source{SHA: commit}, Trust: trust,
		Trigger: &ci.Trigger{Repo: repo, Event: ci.OnPullRequest, Check: "build", PullRequest: 1},
	}})
	w.pass(run, "a")
	w.must(&SetRun{Run: run, State: ci.RunPassed})
	return w.s.View().Sandbox(repo, 1)
}

// deployPull pushes a commit and does what the leader does with its build. The promotion's ID is the commit.
func (w *world) deployPull(commit string) {
	w.t.Helper()
	w.movePull("r1", commit, ci.PullHead{})
	build := w.passPull("r1", commit, ci.TrustMember).Builds[0].Number
	for range 2 { // as after a leader change
		w.must(&StartSandbox{Repo: "r1", PullRequest: 1, Build: build, Key: sandboxOfPull, TTL: time.Hour})
		w.must(releaseOf(commit, "shop", "api", service.Config{Replicas: 1}))
		w.must(&RequestPromotion{Request: promotion.Request{ID: commit, Key: sandboxOfPull, Via: promotion.ViaSandbox, Release: commit, Automatic: true}})
	}
	w.must(&FinishSandboxBuild{Repo: "r1", PullRequest: 1, Build: build})
}

func sandboxWorld(t *testing.T) *world {
	w := hostingWorld(t)
	w.link("r1", "shop")
	return w
}

func TestOnlyCurrentTrustedBuildsAreQueued(t *testing.T) {
	t.Parallel()
	w := sandboxWorld(t)
	w.movePull("r1", "c1", ci.PullHead{Fork: true, ApprovedBy: "ann"})
	if s := w.passPull("r1", "c1", ci.TrustUntrusted); s != nil {
		t.Fatalf("a fork's build is queued: %+v", s)
	}
	w.movePull("r1", "c2", ci.PullHead{})
	if s := w.passPull("r1", "c1", ci.TrustMember); s != nil {
		t.Fatalf("the build of an earlier commit is queued: %+v", s)
	}
	w.passPull("r1", "c2", ci.TrustMember)
	w.movePull("r1", "c3", ci.PullHead{})
	if s := w.passPull("r1", "c3", ci.TrustMember); len(s.Builds) != 1 || s.Builds[0].Commit != "c3" {
		t.Fatalf("builds: %+v", s.Builds)
	}
	w.fails(&StartSandbox{Repo: "r1", PullRequest: 1, Build: 1, Key: sandboxOfPull}, ci.Conflict)
	w.must(&FinishSandboxBuild{Repo: "r1", PullRequest: 1, Build: 2})
	if rows := w.s.View().Sandboxes(); len(rows) > 0 {
		t.Errorf("a repository without sandboxes keeps %+v", rows[0])
	}
}

func TestSandboxFollowsItsNewestPromotion(t *testing.T) {
	t.Parallel()
	w := sandboxWorld(t)
	w.deployPull("c1")
	w.deployPull("c2")
	v := w.s.View()
	if s := v.SandboxAt(sandboxOfPull); s.State != SandboxDeploying || s.Release != "r2" || v.Promotion("c1").State != promotion.Superseded {
		t.Fatalf("%+v", s)
	}
	for _, commit := range []string{"c1", "c2"} {
		if !slices.ContainsFunc(v.Reports("r1"), func(r *Report) bool { return r.Sandbox == 1 && r.Commit == commit }) {
			t.Errorf("%s gets no status", commit)
		}
	}

	// The outcome of c2 must not hide that c3 cannot be deployed.
	w.movePull("r1", "c3", ci.PullHead{})
	w.must(&FinishSandboxBuild{Repo: "r1", PullRequest: 1, Build: w.passPull("r1", "c3", ci.TrustMember).Queued, Error: "invalid file"})
	w.must(&CancelPromotion{ID: "c2"})
	if s := w.s.View().SandboxAt(sandboxOfPull); s.State != SandboxFailed || s.Message != "invalid file" {
		t.Errorf("%+v", s)
	}

	w.link("r2", "shop")
	w.movePull("r2", "d1", ci.PullHead{})
	w.fails(&StartSandbox{Repo: "r2", PullRequest: 1, Build: w.passPull("r2", "d1", ci.TrustMember).Queued, Key: sandboxOfPull}, ci.Invalid)
}

func TestSandboxRemoval(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*world){
		"closed":   func(w *world) { w.movePull("r1", "c1", ci.PullHead{Closed: true}) },
		"unlinked": func(w *world) { w.must(&UnlinkRepo{ID: "r1"}) },
		"removed":  func(w *world) { w.must(&RemoveSandbox{Repo: "r1", PullRequest: 1}) },
	} {
		for _, started := range []bool{false, true} {
			w := sandboxWorld(t)
			w.deployPull("c1")
			if started {
				w.must(&StartDeployment{ID: "d", Key: sandboxOfPull, Kind: service.KindDeploy, Release: "c1"})
			}
			remove(w)
			v := w.s.View()
			if v.SandboxAt(sandboxOfPull) != nil || v.HasOpenPromotion(sandboxOfPull) || started && !v.Service(sandboxOfPull).Removing {
				t.Errorf("%s: the sandbox remains: %+v", name, v.Sandbox("r1", 1))
			}
			w.now += endedHeadLife
			if w.must(&Tick{}); len(w.s.View().Sandboxes()) > 0 {
				t.Errorf("%s: the row remains after a week", name)
			}
		}
	}
}

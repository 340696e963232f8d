package debugrun

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// failedRun returns a protected run whose step test has failed, and whose step build was retried afterwards.
func failedRun() *ci.Run {
	built := func(number int, fence uint64, version string) *ci.Attempt {
		return &ci.Attempt{
			Number: number, Generation: number, Fence: fence, State: ci.AttemptSucceeded,
			Outputs: map[string]string{"version": version}, Artifacts: []ci.Artifact{{Path: "app"}},
		}
	}
	return &ci.Run{
		ID: "01run", Tenant: "shop", Trust: ci.TrustProtected, Role: ci.RoleAdmin, Group: "main",
		Trigger: &ci.Trigger{Repo: "link", Event: ci.OnPush, Check: "ci"},
		Workflow: &ci.Workflow{Name: "ci", Steps: []ci.Step{
			{ID: "build", Outputs: map[string]string{"version": "version"}},
			{
				ID: "test", Needs: []string{"build"}, Inputs: []ci.Input{{Step: "build"}}, Executor: ci.ExecutorDocker, Image: "go:1",
				Env: map[string]string{"V": "${{ steps.build.outputs.version }}"}, Services: []ci.StepService{{ID: "db", Image: "db:1"}},
				Secrets: []ci.SecretRef{{Name: "KEY"}}, IDTokens: []ci.IDToken{{Env: "JWT"}}, Artifacts: []ci.ArtifactSpec{{}},
			},
		}},
		Steps: []*ci.StepRun{
			{
				ID: "build", State: ci.StepPassed, Generation: 2, Outputs: map[string]string{"version": "later"},
				Attempts: []*ci.Attempt{built(1, 1, "${{ text }}"), built(2, 3, "later")},
			},
			{
				ID: "test", State: ci.StepFailed, Override: ci.Override{By: ci.Actor{Name: "ada"}, Env: map[string]string{"HERS": "x"}},
				Attempts: []*ci.Attempt{{Fence: 2, ImageDigest: "go@sha256:a", ServiceDigests: []string{"db@sha256:b"}}},
			},
		},
	}
}

func plan(t *testing.T, r *ci.Run) (*ci.Run, ci.Step) {
	t.Helper()
	run, _, err := Plan(state.New().View(), Request{Original: r, Step: "test", Root: "s3://b/c"})
	if err != nil {
		t.Fatal(err)
	}
	step, err := expr.RenderStep(run, &run.Workflow.Steps[0])
	if err != nil {
		t.Fatal(err)
	}
	return run, step
}

func TestRepeatsWhatTheAttemptGot(t *testing.T) {
	t.Parallel()
	_, s := plan(t, failedRun())
	got := []string{s.Image, s.Services[0].Image, s.Env["V"], s.Env["STEP_BUILD_VERSION"], s.Env["SLIPWAY_EVENT"], s.Inputs[0].LogPath}
	want := []string{"go@sha256:a", "db@sha256:b", "${{ text }}", "${{ text }}", "push", "s3://b/c/t/shop/r/01run/build/1-1"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestGetsNoMoreThanABranch(t *testing.T) {
	t.Parallel()
	r := failedRun()
	r.Steps[1].Last().Target = &ci.Target{Environment: "prod", Service: "api", Granted: true}
	run, s := plan(t, r)
	if run.Trust != ci.TrustMember || run.Role != ci.RoleMember || run.Target != nil || run.Trigger != nil || run.Group != "" {
		t.Errorf("the run is %+v", run)
	}
	if len(s.Secrets)+len(s.IDTokens)+len(s.Artifacts)+len(s.Env["HERS"]) > 0 {
		t.Errorf("the step is %+v", s)
	}
	if got := strings.Join(run.Debug.Lacks, ", "); got != "variable HERS of the retry, secret KEY, ID token JWT" {
		t.Errorf("it lacks %s", got)
	}
	if len(r.Steps[1].Override.Env) != 1 || len(r.Steps[0].Attempts) != 2 {
		t.Error("the original was changed")
	}
	r.Trust = ci.TrustUntrusted
	run, _ = plan(t, r)
	if run.Trust != ci.TrustUntrusted {
		t.Errorf("a fork's debug run is %s", run.Trust)
	}
}

func TestNamesTheCachesThatItLacks(t *testing.T) {
	t.Parallel()
	for trust, want := range map[ci.Trust]bool{ci.TrustProtected: true, ci.TrustMember: false, ci.TrustUntrusted: false} {
		r := failedRun()
		r.Trust = trust
		r.Workflow.Steps[1].Caches = []ci.CacheSpec{{Key: "modules"}}
		run, _ := plan(t, r)
		lacks := strings.Join(run.Debug.Lacks, ", ")
		if strings.Contains(lacks, "caches") != want {
			t.Errorf("the debug run of a %s run lacks %s", trust, lacks)
		}
	}
}

func TestJobCanFetchTheMergeRef(t *testing.T) {
	t.Parallel()
	r := failedRun()
	r.Trigger = &ci.Trigger{Event: ci.OnPullRequest, PullRequest: 7}
	r.Actions = &ci.ActionsRun{Event: "pull_request"}
	run, _ := plan(t, r)
	if ref := actions.VirtualRef(run.ForReading()); ref != "refs/pull/7/merge" {
		t.Errorf("got %q", ref)
	}
}

func TestRefusals(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(r *ci.Run){
		"has not finished":     func(r *ci.Run) { r.Steps[1].State = ci.StepRunning },
		"never started":        func(r *ci.Run) { r.Steps[1].Attempts = nil },
		"builds an image":      func(r *ci.Run) { r.Workflow.Steps[1].Build = &ci.Build{} },
		"runs on no host":      func(r *ci.Run) { r.Workflow.Steps[1].Deploy = &ci.DeployStep{} },
		"must not run again":   func(r *ci.Run) { r.Workflow.Steps[1].NoManualRetry = "it publishes" },
		"part of a deployment": func(r *ci.Run) { r.Trigger.Promotion = &ci.PromotionRun{} },
		"has credentials":      func(r *ci.Run) { r.RepoLogin = &ci.Sealed{} },
	} {
		r := failedRun()
		change(r)
		_, _, err := Plan(state.New().View(), Request{Original: r, Step: "test", By: ci.Actor{Name: "bo"}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

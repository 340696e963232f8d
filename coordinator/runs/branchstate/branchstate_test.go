package branchstate

import (
	"slices"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func pushRun(state ci.RunState) *ci.Run {
	return &ci.Run{
		Workflow: &ci.Workflow{Steps: []ci.Step{{ID: "linux"}, {ID: "other"}}}, State: state, Round: 1, Trust: ci.TrustProtected,
		Steps:   []*ci.StepRun{{ID: "linux", State: ci.StepState(state)}, {ID: "other", State: ci.StepPassed}},
		Trigger: &ci.Trigger{Event: ci.OnPush}, Source: ci.Source{Ref: "refs/heads/main", Branch: "main"},
	}
}

func TestWhatEndsAFailureOfTheDefaultBranch(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		edit func(*ci.Run)
		want Outcome
	}{
		"a pass":                    {func(*ci.Run) {}, Passed},
		"a repeated run":            {func(r *ci.Run) { r.Trust, r.Trigger.Event = ci.TrustMember, ci.OnDispatch }, Passed},
		"a job for another system":  {func(r *ci.Run) { r.Steps[1].State, r.Steps[1].Reason = ci.StepNotRun, ci.ReasonUnsupported }, Incomplete},
		"a pull request from main":  {func(r *ci.Run) { r.Trigger.PullRequest = 1 }, Failed},
		"untrusted code":            {func(r *ci.Run) { r.Trust = ci.TrustUntrusted }, Failed},
		"started by a pull request": {func(r *ci.Run) { r.Trust, r.Trigger.Upstream = ci.TrustMember, "pull" }, Failed},
		"a parameter":               {func(r *ci.Run) { r.Manual = []ci.ManualInput{{Kind: ci.InputParams}} }, Failed},
		"only some steps":           {func(r *ci.Run) { r.Only = []string{"linux"} }, Failed},
		"a step that a user skips":  {func(r *ci.Run) { r.Steps[1].State, r.Steps[1].Reason = ci.StepSkipped, ci.ReasonSkippedByUser }, Failed},
		"no work":                   {func(r *ci.Run) { r.Steps[0].State, r.Steps[1].State = ci.StepSkipped, ci.StepSkipped }, Failed},
		"an unfinished run":         {func(r *ci.Run) { r.State = ci.RunRunning }, Failed},
		"a canceled run":            {func(r *ci.Run) { r.State = ci.RunCanceled }, Failed},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			newer := pushRun(ci.RunPassed)
			c.edit(newer)
			got := Decide(slices.Values([]*ci.Run{newer, pushRun(ci.RunFailed)}), true)
			if got.Outcome != c.want {
				t.Errorf("the outcome is %d, want %d", got.Outcome, c.want)
			}
		})
	}
}

func TestARepeatedRunWithoutProtectedSecretsBreaksNothing(t *testing.T) {
	t.Parallel()
	repeated := pushRun(ci.RunFailed)
	repeated.Trust = ci.TrustMember
	repeated.Steps[0].Reason = ci.ReasonSecretMissing
	got := Decide(slices.Values([]*ci.Run{repeated, pushRun(ci.RunPassed)}), true)
	if got.Outcome != Passed {
		t.Errorf("the outcome is %d", got.Outcome)
	}
}

func TestDecideStopsAtThePass(t *testing.T) {
	t.Parallel()
	read := 0
	got := Decide(func(yield func(*ci.Run) bool) {
		for _, state := range []ci.RunState{ci.RunFailed, ci.RunFailed, ci.RunPassed, ci.RunFailed} {
			read++
			if !yield(pushRun(state)) {
				return
			}
		}
	}, true)
	if read != 3 || got.Failures != 2 {
		t.Errorf("read %d runs, and counted %d failures", read, got.Failures)
	}
}

func TestRunsWithoutABranch(t *testing.T) {
	t.Parallel()
	for name, edit := range map[string]func(*ci.Run){
		"a tag that is called main": func(r *ci.Run) { r.Source.Ref = "refs/tags/main" },
		"a verification":            func(r *ci.Run) { r.Trigger.Promotion = &ci.PromotionRun{} },
		"an upload":                 func(r *ci.Run) { r.Trigger, r.Source.Archive = nil, "sum" },
		"a debug run":               func(r *ci.Run) { r.Debug = &ci.DebugRun{} },
	} {
		r := pushRun(ci.RunPassed)
		edit(r)
		if BranchOf(r) != "" {
			t.Errorf("%s has the branch %s", name, BranchOf(r))
		}
	}
}

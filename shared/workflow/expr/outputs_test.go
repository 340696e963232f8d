package expr

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestOutputsOfAStepThatDidNotPass(t *testing.T) {
	t.Parallel()
	w := &ci.Workflow{Steps: []ci.Step{{ID: "test", Outputs: map[string]string{"stack": "stack.id"}}, {ID: "clean", Finally: true}}}
	for state, want := range map[ci.StepState]string{
		ci.StepFailed: "new", ci.StepTimedOut: "new", ci.StepCanceled: "new", ci.StepSkipped: "earlier", ci.StepRunning: "earlier",
	} {
		run := &ci.Run{Workflow: w, Steps: []*ci.StepRun{{
			ID: "test", State: state, Outputs: map[string]string{"stack": "earlier"},
			Attempts: []*ci.Attempt{{Outputs: map[string]string{"stack.id": "new"}}},
		}, {ID: "clean"}}}
		env := map[string]string{"S": "${{ steps.test.outputs.stack }}"}
		step, err := RenderStep(run, &ci.Step{ID: "clean", Executor: ci.ExecutorProcess, Run: "x", Env: env})
		if got := Variables(run, "clean")["STEP_TEST_STACK"]; err != nil || got != want || step.Env["S"] != want {
			t.Errorf("%s: the variable is %q and the template %q (%v), want %q", state, got, step.Env["S"], err, want)
		}
	}
}

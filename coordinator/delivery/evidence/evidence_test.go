package evidence

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestOf(t *testing.T) {
	end := func(state ci.StepState, reason ci.Reason, steps ...int) func(*ci.Run) {
		return func(r *ci.Run) {
			for _, i := range steps {
				r.Steps[i] = &ci.StepRun{ID: r.Steps[i].ID, State: state, Reason: reason, Message: "why"}
			}
		}
	}
	retried := []ci.ManualInput{{Kind: ci.InputRetryEnv}}
	for _, c := range []struct {
		name   string
		change func(*ci.Run)
		want   Verdict
	}{
		{"a condition skips one step", end(ci.StepSkipped, ci.ReasonIfFalse, 1), Verdict{}},
		{"conditions skip all steps", end(ci.StepSkipped, ci.ReasonIfFalse, 0, 1), Verdict{NotRun: "every step was skipped"}},
		{"no step's files have changed", func(r *ci.Run) {
			end(ci.StepSkipped, "", 0, 1)(r)
			r.Unchanged = []string{"build", "test"}
		}, Verdict{}},
		{"a job cannot run", end(ci.StepNotRun, ci.ReasonUnsupported, 1), Verdict{NotRun: "test did not run: why"}},
		{"a user skips a step", end(ci.StepSkipped, ci.ReasonSkippedByUser, 1), Verdict{Altered: "a user skipped step test"}},
		{"a retry with variables", func(r *ci.Run) {
			r.Steps[1].Override.Env = map[string]string{"SKIP": "1"}
		}, Verdict{Altered: "step test was retried with other variables"}},
		{"a plain retry of all steps after that", func(r *ci.Run) { r.Manual = retried }, Verdict{}},
		{"a plain retry of only the first step after that", func(r *ci.Run) {
			r.Manual = retried
			r.Steps[0].Attempts[0].Fence = 3
		}, Verdict{Altered: "step test has not run since step build was retried"}},
		{"parameters at the start", func(r *ci.Run) {
			r.Manual = []ci.ManualInput{{Kind: ci.InputParams, By: ci.Actor{Name: "dev"}, What: "set one"}}
		}, Verdict{Input: "dev set one"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := &ci.Run{Workflow: &ci.Workflow{Steps: []ci.Step{{ID: "build"}, {ID: "test", Needs: []string{"build"}}}}}
			for i, s := range r.Workflow.Steps {
				r.Steps = append(r.Steps, &ci.StepRun{ID: s.ID, State: ci.StepPassed, Result: "a", Attempts: []*ci.Attempt{{ID: "a", Fence: uint64(i)}}})
			}
			c.change(r)
			got := Of(r)
			if got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}

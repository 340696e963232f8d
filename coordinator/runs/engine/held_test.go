package engine

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A run that waits for its concurrency group starts nothing, not even finally after a cancel.
func TestHeldRunStartsNothing(t *testing.T) {
	t.Parallel()
	w := &ci.Workflow{Steps: []ci.Step{
		{ID: "build", Executor: ci.ExecutorProcess, Run: "true"},
		{ID: "report", Executor: ci.ExecutorProcess, Run: "true", Finally: true},
	}}
	queued := func(held bool, cancel *ci.CancelRequest) (n int, finished bool) {
		r := state.NewRun(&ci.Run{ID: "r"}, w, ci.System, state.Stamp{})
		r.Held, r.Cancel = held, cancel
		ops, _ := Advance(r, 1, func() ci.AttemptID { return "a" }, nil)
		for _, op := range ops {
			switch op := op.(type) {
			case *state.QueueAttempt:
				n++
			case *state.SetRun:
				finished = op.State.Terminal()
			}
		}
		return n, finished
	}
	for _, cancel := range []*ci.CancelRequest{nil, {Reason: ci.ReasonSuperseded}} {
		if n, finished := queued(true, cancel); n != 0 || finished != (cancel != nil) {
			t.Errorf("held, cancel %v: %d steps queued, finished %v", cancel, n, finished)
		}
		if n, _ := queued(false, cancel); n != 1 {
			t.Errorf("released, cancel %v: %d steps queued", cancel, n)
		}
	}
}

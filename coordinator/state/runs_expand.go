package state

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[ExpandStep](4) }

// ExpandStep passes the step that computes a job's matrix, and replaces the run's workflow by a
// stored one that has the same steps followed by those of the new combinations. Only the engine proposes it.
type ExpandStep struct {
	Run          ci.RunID
	Step         string
	Generation   int
	From, To     string // workflow hashes; equal if a retry has computed the same matrix
	Combinations int
}

// Name returns "step.expand".
func (*ExpandStep) Name() string { return "step.expand" }

func (o *ExpandStep) apply(x *tx) error {
	r, i, err := x.step(o.Run, o.Step)
	if err != nil {
		return err
	}
	if s, def := r.Steps[i], &r.Workflow.Steps[i]; def.Actions == nil || !def.Actions.Expands ||
		s.Generation != o.Generation || s.State != ci.StepPending {
		return ci.Errorf(ci.Conflict, "cannot expand step %s of run %s: it is %s", s.ID, r.ID, s.State)
	}
	state, reason, message := ci.StepPassed, ci.ReasonNone, fmt.Sprintf("combinations: %d", o.Combinations)
	switch grown, _, err := x.grow(r, r.Steps[i], o.From, o.To); {
	case err == nil:
		r = grown
	case ci.KindOf(err) == ci.Exhausted:
		// Waiting could deadlock: the queue may be full of steps that need this one.
		state, reason, message = ci.StepFailed, ci.ReasonQuota, err.Error()
	default:
		return err
	}
	e := x.edit(r)
	s := e.step(i)
	s.State, s.Reason, s.Message, s.FinishedAt = state, reason, message, x.stamp.Wall
	e.save()
	return nil
}

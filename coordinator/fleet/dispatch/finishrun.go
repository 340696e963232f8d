package dispatch

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// reportAndFinishRun is a fast path for the report that passes a run's last unfinished step. It ends the step
// and the run in the report's log entry, which saves one disk sync. It returns false if the caller must
// propose the report itself: the fast path does not apply, or its outcome is unknown. Repeating a report is
// safe.
//
// Like the engine, it decides only on the leader and within one term, so that it cannot miss an acknowledged
// change such as a cancellation.
func (s *Service) reportAndFinishRun(ctx context.Context, by ci.Actor, op *state.ReportAttempt) (handled bool, err error) {
	term, isLeader := s.cfg.Members.InTerm(ctx)
	if s.cfg.Next == nil || !isLeader {
		return false, nil
	}
	ends := s.finishCommands(s.cfg.Store.View().Run(op.Run), op)
	if len(ends) == 0 {
		return false, nil
	}
	err = s.cfg.Proposer.ProposeAll(term, append([]state.Command{{Actor: by, Op: op}}, ends...))[0]
	return ci.KindOf(err) != ci.Unavailable, err
}

// finishCommands returns the commands that end the step and the run after its last report, or nil. The report
// may still be rejected, so only commands that would then fail too are allowed: the state lets a step pass
// only if its attempt has succeeded, and a run end only if its steps have ended.
func (s *Service) finishCommands(r *ci.Run, op *state.ReportAttempt) (cmds []state.Command) {
	if r == nil || r.State.Terminal() {
		return nil
	}
	for _, st := range r.Steps {
		if st.ID != op.Step && !st.State.Terminal() {
			return nil
		}
	}
	next := op.Foresee(r, state.Stamp{Wall: time.Now().UTC(), Cluster: s.cfg.Now()})
	if next == nil {
		return nil
	}
	for _, op := range s.cfg.Next(next) {
		switch op := op.(type) {
		case *state.EndStep:
			if op.State != ci.StepPassed {
				return nil
			}
		case *state.SetRun:
			if !op.State.Terminal() {
				return nil
			}
		default:
			return nil
		}
		cmds = append(cmds, state.Command{Actor: ci.System, Op: op})
	}
	return cmds
}

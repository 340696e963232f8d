package dispatch

import (
	"context"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// sentAttempt holds the mutable fields of an assignment, as last sent to the agent.
type sentAttempt struct {
	fence  uint64
	want   ci.Want
	reason ci.Reason
}

// Assignments streams the agent's complete set of assignments, and then its changes.
func (s *Service) Assignments(ctx context.Context, req *pb.AssignmentsRequest, out *connect.ServerStream[pb.AssignmentsResponse]) error {
	a, _, err := s.session(ctx, req.GetIncarnation())
	if err != nil {
		s.recordReplaced(ctx, err)
		return err
	}
	st, err := s.hub.open(a.ID)
	if err != nil {
		return err
	}
	defer s.hub.close(st)
	st.keyRevision.Store(req.GetKeys())
	defer s.tails.drop(st)
	// If the agent has seen a later index than this node has applied, a stale set could make it stop running
	// attempts.
	if err := s.catchUp(ctx, st, req.GetSeen()); err != nil {
		return err
	}
	epoch := req.GetSeen().GetEpoch()
	for full := true; ; full = false {
		v := s.cfg.Store.View()
		if now := v.Cluster().Epoch; now != epoch {
			// The leader has a restored state before a majority does. If the agent saw its epoch and the
			// restore were then lost, the agent would ignore every coordinator.
			if err := s.cfg.Verify(ctx); err != nil {
				return err
			}
			epoch = now
		}
		if err := v.Removed(string(a.ID)); err != nil {
			return err
		}
		if _, err := checkSession(v, a.ID, req.GetIncarnation()); err != nil {
			return err
		}
		msg := s.nextMessage(ctx, v, st, full)
		if full || len(msg.GetAssignments())+len(msg.GetRemoved())+len(msg.GetTails())+len(msg.GetOrders()) > 0 {
			if err := out.Send(msg); err != nil {
				return err
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-st.done:
			return ci.Errorf(ci.Unavailable, "the stream ended: the coordinator is stopping, or the agent opened another")
		case <-st.woken:
		}
	}
}

// catchUpTimeout is how long an agent waits for a lagging coordinator.
const catchUpTimeout = 10 * time.Second

// catchUp waits until this node has applied what the agent has seen. After catchUpTimeout it returns an error,
// which the agent logs before it tries another coordinator.
func (s *Service) catchUp(ctx context.Context, st *stream, seen *pb.SetIndex) error {
	// Poll, because entries that change nothing wake no watcher.
	poll := time.NewTicker(100 * time.Millisecond)
	defer poll.Stop()
	timeout := time.After(catchUpTimeout)
	for !reached(s.cfg.Store.View(), seen) {
		select {
		case <-ctx.Done():
			return nil
		case <-st.done:
			return ci.Errorf(ci.Unavailable, "this coordinator is behind what the agent has seen")
		case <-timeout:
			v := s.cfg.Store.View()
			return ci.Errorf(ci.Unavailable,
				"the agent ignores this coordinator's assignments: they are of epoch %d, index %d, and it has seen epoch %d, index %d; "+
					"if this continues after a restore, repeat the restore until the epoch is higher than the agent's",
				v.Cluster().Epoch, v.Index(), seen.GetEpoch(), seen.GetApplied())
		case <-poll.C:
		}
	}
	return nil
}

func reached(v *state.View, seen *pb.SetIndex) bool {
	epoch := v.Cluster().Epoch
	return epoch > seen.GetEpoch() || epoch == seen.GetEpoch() && v.Index() >= seen.GetApplied()
}

// nextMessage returns the queued orders and the difference between the assignments sent and the current ones.
// It records the current ones as sent.
func (s *Service) nextMessage(ctx context.Context, v *state.View, st *stream, full bool) *pb.AssignmentsResponse {
	msg := &pb.AssignmentsResponse{
		Index: &pb.SetIndex{Epoch: v.Cluster().Epoch, Applied: v.Index()},
		Full:  full,
	}
	if full {
		msg.Store = s.cfg.Mark
	}
	msg.Tails, msg.Orders = st.takeOrders()
	msg.Orders = append(msg.Orders, st.drainOrders(v.Agent(st.agent))...)
	now := map[ci.AttemptID]sentAttempt{}
	for _, ref := range v.AttemptsOf(st.agent) {
		r := v.Run(ref.Run)
		at := r.Step(ref.Step).Attempt(ref.Attempt)
		h := sentAttempt{at.Fence, at.Want, at.WantReason}
		if was, ok := st.sent[ref.Attempt]; ok && was == h {
			now[ref.Attempt] = h
			continue
		}
		as, err := s.assignment(v, r, ref.Step, at)
		if err != nil && at.State >= ci.AttemptAccepted && at.Want == ci.WantRun {
			// The attempt may have started before an upgrade. Send a delta, because the agent stops attempts
			// that a full set omits.
			s.cfg.Log.ErrorContext(ctx, "cannot build the assignment of a running attempt; the attempt keeps running", "attempt", ref.Attempt, "error", err)
			msg.Full, now[ref.Attempt] = false, h
			continue
		}
		if err != nil {
			s.reject(ctx, ref, at, err)
			continue
		}
		now[ref.Attempt] = h
		msg.Assignments = append(msg.Assignments, as)
	}
	for id := range st.sent {
		if _, still := now[id]; !still {
			msg.Removed = append(msg.Removed, string(id))
		}
	}
	st.mu.Lock()
	st.sent = now
	st.mu.Unlock()
	return msg
}

// reject ends an attempt whose assignment cannot be built. That is rare, because the step was rendered before
// it was queued, but nothing else would end the attempt.
func (s *Service) reject(ctx context.Context, ref state.AttemptRef, at *ci.Attempt, cause error) {
	reason := ci.ReasonExpression
	switch ci.KindOf(cause) {
	case ci.Forbidden:
		reason = ci.ReasonPolicy
	case ci.Unsupported:
		reason = ci.ReasonInfra
	default:
	}
	err := s.propose(ctx, ci.System, &state.ReportAttempt{
		Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Fence: at.Fence, Agent: at.Agent,
		Phase: wire.PhaseRejected, Outcome: ci.AttemptRejected,
		Reason: reason, Message: cause.Error(),
	})
	if err != nil {
		s.cfg.Log.WarnContext(ctx, "cannot reject an attempt that cannot be assigned", "attempt", ref.Attempt, "cause", cause, "error", err)
	}
}

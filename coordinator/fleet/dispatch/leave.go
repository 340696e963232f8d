package dispatch

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Leave deregisters the calling agent. It refuses an agent that still holds accepted work. If that agent exits,
// it is marked silent and its attempts are eventually declared lost.
func (s *Service) Leave(ctx context.Context, req *pb.LeaveRequest) (*pb.LeaveResponse, error) {
	a, v, err := s.session(ctx, req.GetIncarnation())
	if err != nil {
		return nil, err
	}
	s.revokeUnaccepted(ctx, v, a.ID)
	if err := s.proposeAll(ctx, []state.Op{&state.LeaveAgent{ID: a.ID, Incarnation: a.Incarnation}})[0]; err != nil {
		return nil, err
	}
	return &pb.LeaveResponse{}, nil
}

// revokeUnaccepted takes back the assignments that a leaving agent has ignored, such as those beyond its max_steps.
func (s *Service) revokeUnaccepted(ctx context.Context, v *state.View, agent ci.AgentID) {
	var ops []state.Op
	for _, ref := range v.AttemptsOf(agent) {
		_, at := resolveAttempt(v, ref)
		if at.State == ci.AttemptAssigned {
			ops = append(ops, &state.UnacceptAttempt{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Fence: at.Fence})
		}
	}
	if len(ops) > 0 {
		s.proposeAll(ctx, ops) // LeaveAgent reports an attempt that remains
	}
}

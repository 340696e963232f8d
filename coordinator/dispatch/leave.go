package dispatch

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Leave deregisters the calling agent. It refuses an agent that still holds work. If that agent exits, it is
// marked silent and its attempts are eventually declared lost.
func (s *Service) Leave(ctx context.Context, req *pb.LeaveRequest) (*pb.LeaveResponse, error) {
	a, _, err := s.session(ctx, req.GetIncarnation())
	if err != nil {
		return nil, err
	}
	if err := s.proposeAll(ctx, []state.Op{&state.LeaveAgent{ID: a.ID, Incarnation: a.Incarnation}})[0]; err != nil {
		return nil, err
	}
	return &pb.LeaveResponse{}, nil
}

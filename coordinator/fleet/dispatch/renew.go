package dispatch

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Renew issues new node credentials to the calling agent. It requires no session, because an expiring
// certificate must be renewable even if the agent cannot register.
func (s *Service) Renew(ctx context.Context, req *pb.RenewRequest) (*pb.RenewResponse, error) {
	id, err := s.caller(ctx)
	if err != nil {
		return nil, err
	}
	if s.cfg.Renew == nil {
		return nil, ci.Errorf(ci.Unsupported, "this coordinator cannot renew certificates")
	}
	credentials, err := s.cfg.Renew(ctx, id, req.GetCsr())
	if err != nil {
		return nil, err
	}
	return &pb.RenewResponse{Kit: credentials}, nil
}

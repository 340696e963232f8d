package api

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// handoverService serves HandoverService.
type handoverService struct{ a *API }

// HandOverService gives the data and host names of a service's former name to its new one.
func (s handoverService) HandOverService(ctx context.Context, req *pb.HandOverServiceRequest) (*pb.HandOverServiceResponse, error) {
	switch {
	case req.GetService() == "":
		return nil, ci.FieldErrorf(ci.Invalid, "service", "give the service's new name with --service")
	case req.GetFrom() == "":
		return nil, ci.FieldErrorf(ci.Invalid, "from", "give the service's former name with --from")
	}
	note, err := reason(req.GetReason())
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	name, _, err := s.a.findServiceName(ctx, v, req.GetTenant(), req.GetService())
	if err != nil {
		return nil, err
	}
	environment, err := findEnvironment(v, req.GetEnvironment())
	if err != nil {
		return nil, err
	}
	op := state.HandOverService{Key: service.Key{Environment: environment.Name, Service: name}, From: req.GetFrom(), Note: note, Force: req.GetForce()}
	p, err := s.a.cfg.Pipelines.HandOver(ctx, s.a.cfg.Caller(ctx).Actor, op)
	if err != nil {
		return nil, err
	}
	return &pb.HandOverServiceResponse{Promotion: s.a.renderPromotion(ctx, p)}, nil
}

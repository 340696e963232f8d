package api

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// serviceMapService serves ServiceMapService.
type serviceMapService struct{ a *API }

// GetServiceMap returns the services of an environment with their calls.
func (s serviceMapService) GetServiceMap(ctx context.Context, req *pb.GetServiceMapRequest) (*pb.GetServiceMapResponse, error) {
	res, version, err := pollView(ctx, s.a, req, func(v *state.View) (*pb.GetServiceMapResponse, error) { return s.render(ctx, v, req) })
	if err != nil {
		return nil, err
	}
	res.Version = version
	return res, nil
}

func (s serviceMapService) render(ctx context.Context, v *state.View, req *pb.GetServiceMapRequest) (*pb.GetServiceMapResponse, error) {
	inScope, err := s.a.tenantScope(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	byEnvironment := map[string][]*service.Service{}
	for _, svc := range v.Services() {
		if inScope(svc.Tenant) && svc.Key.Resource() == "" && svc.Key.Sandbox == "" {
			byEnvironment[svc.Key.Environment] = append(byEnvironment[svc.Key.Environment], svc)
		}
	}
	res := &pb.GetServiceMapResponse{Environment: req.GetEnvironment()}
	res.Environments = slices.DeleteFunc(environmentOrder(v), func(name string) bool { return len(byEnvironment[name]) == 0 })
	if res.GetEnvironment() != "" {
		_, err = findEnvironment(v, res.GetEnvironment())
		if err != nil {
			return nil, err
		}
	} else if len(res.GetEnvironments()) > 0 {
		res.Environment = res.GetEnvironments()[len(res.GetEnvironments())-1]
	}

	who := s.a.cfg.Caller(ctx)
	for _, svc := range byEnvironment[res.GetEnvironment()] {
		m := renderService(v, svc)
		res.Services = append(res.Services, &pb.MappedService{
			Name: m.GetName(), Tenant: m.GetTenant(), State: m.GetState(), Message: m.GetMessage(), Verdict: m.GetVerdict(),
			Release: m.GetRelease(), Commit: m.GetCommit(), Replicas: m.GetReplicas(), Healthy: m.GetHealthy(),
			Calls: renderCalls(v, who, svc),
		})
	}
	return res, nil
}

package api

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/deploy"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// deployService serves DeployService.
type deployService struct{ a *API }

// Deploy starts a rollout of a new or an existing release.
func (s deployService) Deploy(ctx context.Context, req *pb.DeployRequest) (*pb.DeployResponse, error) {
	v := s.a.cfg.Store.View()
	release, warnings, err := s.release(ctx, v, req)
	if err != nil {
		return nil, err
	}
	if _, err := findEnvironment(v, req.GetEnvironment()); err != nil {
		return nil, err
	}
	key := service.Key{Environment: req.GetEnvironment(), Service: release.Service}
	d, err := s.a.startDeployment(ctx, deploy.Request{
		Tenant: release.Tenant, Key: key, Kind: service.KindDeploy, Release: release, Note: req.GetNote(), IdempotencyKey: req.GetIdempotencyKey(),
	})
	if err != nil {
		return nil, err
	}
	v = s.a.cfg.Store.View()
	res := &pb.DeployResponse{Deployment: d, Warnings: append(warnings, peerWarnings(v, key, req.GetFile())...)}
	if stored := v.FindRelease(key.Service, d.GetRelease()); stored != nil {
		res.Release = renderRelease(v, stored)
	}
	return res, nil
}

// release returns the release that a request names or describes, for a caller who may deploy it.
func (s deployService) release(ctx context.Context, v *state.View, req *pb.DeployRequest) (*service.Release, []*pb.Problem, error) {
	if req.GetRelease() != "" {
		if req.GetServiceYaml() != "" || req.GetImage() != "" {
			return nil, nil, ci.FieldErrorf(ci.Invalid, "release", "a release is immutable: name a release, or a service file and an image")
		}
		r, err := s.a.findRelease(ctx, v, req.GetTenant(), req.GetService(), req.GetRelease())
		return r, nil, err
	}
	file, problems := spec.ParseService([]byte(req.GetServiceYaml()), spec.Options{File: ci.Cut(req.GetFile(), maxName)})
	name := req.GetTenant()
	if file != nil && name == "" { // an existing service stays with its tenant
		if owner := v.ServiceOwner(file.Service); owner != "" && s.a.cfg.Caller(ctx).knows(owner) {
			name = string(owner)
		}
	}
	tenant, err := s.a.tenant(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	if file == nil {
		err := ci.FieldErrorf(ci.Invalid, "service_yaml", "cannot use this service file:\n%s", ci.Cut(problems.Errors().Error(), maxText))
		return nil, nil, wire.WithProblems(err, messages(problems))
	}
	if req.GetService() != "" && req.GetService() != file.Service {
		return nil, nil, ci.FieldErrorf(ci.Invalid, "service", "the service file describes %s, not %q", file.Service, ci.Cut(req.GetService(), maxName))
	}
	r, err := deploy.NewRelease(v, tenant.ID, file, req.GetImage(), req.GetIdempotencyKey())
	return r, messages(problems), err
}

// peerWarnings names the peers that a service cannot call yet. Another tenant's service that
// refuses the call looks the same as one that is not deployed.
func peerWarnings(v *state.View, key service.Key, file string) (warnings []*pb.Problem) {
	route := v.Route(key)
	if route == nil {
		return nil
	}
	for _, p := range route.Peers {
		target, url, _, _ := route.Resolve(p.Name)
		if peer := v.Route(target); url == "" && (peer == nil || !peer.Allows(route)) {
			warnings = append(warnings, &pb.Problem{
				File: ci.Cut(file, maxName), Severity: string(spec.Warning), Code: "peer_unavailable",
				Message: fmt.Sprintf("peer %s is not deployed in %s, or does not allow %s", p.Name, target.Environment, key.Service),
			})
		}
	}
	return warnings
}

// Rollback restores an earlier deployment.
func (s deployService) Rollback(ctx context.Context, req *pb.RollbackRequest) (*pb.RollbackResponse, error) {
	svc, err := s.a.findService(ctx, s.a.cfg.Store.View(), req)
	if err != nil {
		return nil, err
	}
	d, err := s.a.startDeployment(ctx, deploy.Request{
		Tenant: svc.Tenant, Key: svc.Key, Kind: service.KindRollback, Restores: int(req.GetTo()), Note: req.GetNote(), IdempotencyKey: req.GetIdempotencyKey(),
	})
	return &pb.RollbackResponse{Deployment: d}, err
}

// startDeployment starts a deployment as the caller.
func (a *API) startDeployment(ctx context.Context, req deploy.Request) (*pb.Deployment, error) {
	req.Actor, req.Note = a.cfg.Caller(ctx).Actor, ci.Cut(req.Note, service.MaxMessage)
	d, err := deploy.Deployer{Store: a.cfg.Store, Proposer: a.cfg.Proposer}.Start(ctx, req)
	if err != nil {
		return nil, err
	}
	return renderDeployment(a.cfg.Store.View(), d), nil
}

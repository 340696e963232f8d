package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/hosting/configdiff"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// hostingService serves HostingService.
type hostingService struct{ a *API }

// listFilter returns a filter for the optional tenant, environment and service of a list request.
func (a *API) listFilter(ctx context.Context, v *state.View, req serviceRequest) (func(service.Key, ci.TenantID) bool, error) {
	in, err := a.tenantScope(ctx, req.GetTenant())
	if err == nil && req.GetEnvironment() != "" {
		_, err = findEnvironment(v, req.GetEnvironment())
	}
	return func(k service.Key, tenant ci.TenantID) bool {
		return in(tenant) && cmp.Or(req.GetEnvironment(), k.Environment) == k.Environment && cmp.Or(req.GetService(), k.Service) == k.Service
	}, err
}

// ListServices lists services in all environments.
func (h hostingService) ListServices(ctx context.Context, req *pb.ListServicesRequest) (*pb.ListServicesResponse, error) {
	res, version, err := pollView(ctx, h.a, req, func(v *state.View) (*pb.ListServicesResponse, error) {
		listed, err := h.a.listFilter(ctx, v, req)
		if err != nil {
			return nil, err
		}
		res := &pb.ListServicesResponse{Environments: environmentOrder(v)}
		for _, s := range v.Services() {
			if listed(s.Key, s.Tenant) && s.Key.Resource() == "" && (s.Key.Sandbox == "" || req.GetSandboxes()) {
				res.Services = append(res.Services, renderService(v, s))
			}
		}
		column := func(s *pb.Service) int { return slices.Index(res.GetEnvironments(), s.GetEnvironment()) }
		slices.SortStableFunc(res.Services, func(a, b *pb.Service) int {
			return cmp.Or(cmp.Compare(a.GetName(), b.GetName()), cmp.Compare(column(a), column(b)))
		})
		return res, nil
	})
	if err != nil {
		return nil, err
	}
	res.Version = version
	return res, nil
}

// GetService returns a service with its instances, volumes and configuration.
func (h hostingService) GetService(ctx context.Context, req *pb.GetServiceRequest) (*pb.GetServiceResponse, error) {
	rendered, version, err := pollView(ctx, h.a, req, func(v *state.View) (*pb.Service, error) {
		s, err := h.a.findService(ctx, v, req)
		if err != nil {
			return nil, err
		}
		return renderServiceDetails(v, s), nil
	})
	return &pb.GetServiceResponse{Service: rendered, Version: version}, err
}

// firstN returns the start of a list, or all of it for a limit of 0.
func firstN[T any](list []T, limit int32) []T {
	if limit > 0 && int(limit) < len(list) {
		return list[:limit]
	}
	return list
}

// ListDeployments lists a service's deployments, newest first.
func (h hostingService) ListDeployments(ctx context.Context, req *pb.ListDeploymentsRequest) (*pb.ListDeploymentsResponse, error) {
	v := h.a.cfg.Store.View()
	s, err := h.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	deployments := renderDeployments(v, s.Key, firstN(v.Deployments(s.Key), req.GetLimit()))
	for _, out := range deployments {
		out.Shipped = shippedBy(v, v.Deployment(s.Key, int(out.GetNumber())))
	}
	return &pb.ListDeploymentsResponse{Current: int32(s.Current), Deployments: deployments}, nil
}

// findDeployment returns a deployment by its number, or the latest for 0.
func findDeployment(v *state.View, s *service.Service, number int32) (*service.Deployment, error) {
	d := v.Deployment(s.Key, cmp.Or(int(number), s.Last))
	if d == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "deployment", "%s has no deployment %d; `slipway service history` lists those that are retained", s.Key, number)
	}
	return d, nil
}

// GetDeployment returns a deployment with its configuration and instances.
func (h hostingService) GetDeployment(ctx context.Context, req *pb.GetDeploymentRequest) (*pb.GetDeploymentResponse, error) {
	res, version, err := pollView(ctx, h.a, req, func(v *state.View) (*pb.GetDeploymentResponse, error) {
		s, err := h.a.findService(ctx, v, req)
		if err != nil {
			return nil, err
		}
		d, err := findDeployment(v, s, req.GetNumber())
		if err != nil {
			return nil, err
		}
		res := &pb.GetDeploymentResponse{Deployment: renderDeployment(v, d), Url: v.URL(s.Key), Warnings: deploymentWarnings(v, d).texts()}
		res.Deployment.Config = renderConfig(d)
		res.Instances = slices.DeleteFunc(renderInstances(v, s), func(in *pb.ServiceInstance) bool { return int(in.GetDeployment()) != d.Number })
		return res, nil
	})
	if err != nil {
		return nil, err
	}
	res.Version = version
	return res, nil
}

// DiffDeployments compares two deployments of a service.
func (h hostingService) DiffDeployments(ctx context.Context, req *pb.DiffDeploymentsRequest) (*pb.DiffDeploymentsResponse, error) {
	v := h.a.cfg.Store.View()
	s, err := h.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	to, err := findDeployment(v, s, req.GetTo())
	if err != nil {
		return nil, err
	}
	res := &pb.DiffDeploymentsResponse{From: req.GetFrom(), To: int32(to.Number)}
	for _, d := range v.Deployments(s.Key) {
		if res.GetFrom() == 0 && d.Number < to.Number && d.Phase == service.PhaseSucceeded {
			res.From = int32(d.Number)
		}
	}
	var before []configdiff.Entry
	if res.GetFrom() != 0 {
		from, err := findDeployment(v, s, res.GetFrom())
		if err != nil {
			return nil, err
		}
		before = configdiff.Compared(v.Release(from.Release), from, true)
	}
	res.Changes = renderConfigChanges(configdiff.Diff(before, configdiff.Compared(v.Release(to.Release), to, true)))
	return res, nil
}

// ScaleService overrides the number of replicas.
func (h hostingService) ScaleService(ctx context.Context, req *pb.ScaleServiceRequest) (*pb.ScaleServiceResponse, error) {
	v := h.a.cfg.Store.View()
	s, err := h.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	op := &state.ScaleService{Key: s.Key, Replicas: int(req.GetReplicas())}
	if current := v.Deployment(s.Key, s.Current); req.Replicas == nil && current != nil {
		op.Replicas = current.Config.Replicas
	}
	if err := h.a.cfg.Pipelines.CheckOperation(ctx, s.Key, policy.OperationScale, h.a.cfg.Caller(ctx).owner()); err != nil {
		return nil, err
	}
	changed, err := h.a.save(ctx, scaleOrResume(v, s, req, op))
	if err != nil {
		return nil, err
	}
	v = h.a.cfg.Store.View()
	return &pb.ScaleServiceResponse{Service: renderServiceDetails(v, cmp.Or(v.Service(s.Key), s)), Changed: changed}, nil
}

// RestartService replaces the instances of the current release.
func (h hostingService) RestartService(ctx context.Context, req *pb.RestartServiceRequest) (*pb.RestartServiceResponse, error) {
	s, err := h.a.findService(ctx, h.a.cfg.Store.View(), req)
	if err != nil {
		return nil, err
	}
	if err := h.a.cfg.Store.View().CheckRestart(s); err != nil && h.a.cfg.Caller(ctx).roleIn(s.Tenant) != ci.RoleAdmin {
		return nil, err
	}
	d, err := h.a.restart(ctx, s, req.GetNote(), req.GetIdempotencyKey())
	return &pb.RestartServiceResponse{Deployment: d}, err
}

// CancelDeployment stops a rollout, or fails the verification that follows it.
func (h hostingService) CancelDeployment(ctx context.Context, req *pb.CancelDeploymentRequest) (*pb.CancelDeploymentResponse, error) {
	who, v := h.a.cfg.Caller(ctx), h.a.cfg.Store.View()
	s, err := h.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	number, p := cmp.Or(int(req.GetNumber()), s.Target), v.ActivePromotion(s.Key)
	if err := pipeline.CheckCancel(v, p, who.roleIn(s.Tenant)); err != nil {
		return nil, err
	}
	if p != nil && p.State == promotion.Verifying && cmp.Or(number, p.Deployment) == p.Deployment {
		err := h.a.cfg.Pipelines.Cancel(ctx, p, who.Actor, who.roleIn(s.Tenant), ci.Cut(req.GetNote(), service.MaxMessage))
		return &pb.CancelDeploymentResponse{Deployment: deploymentOf(h.a.cfg.Store.View(), p)}, err
	}
	if number == 0 {
		return nil, ci.Errorf(ci.Conflict, "%s has no rollout in progress", s.Key)
	}
	if _, err := findDeployment(v, s, int32(number)); err != nil { // it could be a rollback that starts meanwhile
		return nil, err
	}
	reason := "canceled by " + who.Actor.Name
	if req.GetNote() != "" {
		reason += ": " + ci.Cut(req.GetNote(), service.MaxMessage)
	}
	if err := h.a.propose(ctx, "", &state.EndDeployment{Key: s.Key, Number: number, Phase: service.PhaseCanceled, Reason: reason}); err != nil {
		return nil, err
	}
	v = h.a.cfg.Store.View()
	return &pb.CancelDeploymentResponse{Deployment: renderDeployment(v, v.Deployment(s.Key, number))}, nil
}

// RemoveService removes a service from an environment.
func (h hostingService) RemoveService(ctx context.Context, req *pb.RemoveServiceRequest) (*pb.RemoveServiceResponse, error) {
	s, err := h.a.findService(ctx, h.a.cfg.Store.View(), req)
	if err != nil {
		return nil, err
	}
	if err := h.a.propose(ctx, "", &state.RemoveService{Key: s.Key, KeepOwned: true}); err != nil {
		return nil, err
	}
	v := h.a.cfg.Store.View()
	volumes := v.VolumesOf(s.Key)
	for _, row := range state.DataOf(v).DatabasesOf(s.Key) {
		volumes = append(volumes, v.VolumesOf(row.Key)...)
	}
	res := &pb.RemoveServiceResponse{Volumes: renderVolumes(v, volumes)}
	owned, _ := state.OwnedBy(v, s.Key)
	for _, o := range owned {
		res.Owned = append(res.Owned, o.String())
	}
	return res, nil
}

// ListVolumes lists volumes, including those of removed services.
func (h hostingService) ListVolumes(ctx context.Context, req *pb.ListVolumesRequest) (*pb.ListVolumesResponse, error) {
	v := h.a.cfg.Store.View()
	listed, err := h.a.listFilter(ctx, v, req)
	if err != nil {
		return nil, err
	}
	volumes := slices.DeleteFunc(v.Volumes(), func(volume *service.Volume) bool {
		return !listed(volume.Key, volume.Tenant) && !listed(volume.Key.Owner(), volume.Tenant)
	})
	return &pb.ListVolumesResponse{Volumes: renderVolumes(v, volumes)}, nil
}

// RemoveVolume permanently deletes an unused volume. The volume's own tenant authorizes
// this, because a volume that was found after a restore can be without a service.
func (h hostingService) RemoveVolume(ctx context.Context, req *pb.RemoveVolumeRequest) (*pb.RemoveVolumeResponse, error) {
	in, err := h.a.tenantScope(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	key := service.Key{Environment: req.GetEnvironment(), Service: req.GetService()}
	path := key.String() + "/" + req.GetName()
	volume := h.a.cfg.Store.View().Volume(key, req.GetName())
	if volume == nil || volume.Key != key || !in(volume.Tenant) {
		return nil, ci.FieldErrorf(ci.NotFound, "name", "there is no volume %q; see `slipway volume ls`", ci.Cut(path, maxName))
	}
	if err := h.a.cfg.Caller(ctx).authorize(volume.Tenant); err != nil {
		return nil, err
	}
	if req.GetConfirm() != path {
		return nil, ci.FieldErrorf(ci.Invalid, "confirm", "deleting a volume destroys its data; confirm it with %s", path)
	}
	return &pb.RemoveVolumeResponse{}, h.a.propose(ctx, "", &state.DeleteVolume{Key: key, Volume: volume.Name})
}

// ListReleases lists a service's releases, newest first.
func (h hostingService) ListReleases(ctx context.Context, req *pb.ListReleasesRequest) (*pb.ListReleasesResponse, error) {
	v := h.a.cfg.Store.View()
	name, _, err := h.a.findServiceName(ctx, v, req.GetTenant(), req.GetService())
	if err != nil {
		return nil, err
	}
	return &pb.ListReleasesResponse{Releases: renderReleases(v, firstN(state.AvailableReleases(v, name), req.GetLimit())...)}, nil
}

// findRelease returns a release of a service that the caller may use, or its newest for an empty name.
// The release may be deleted.
func (a *API) findRelease(ctx context.Context, v *state.View, tenant, name, release string) (*service.Release, error) {
	name, _, err := a.findServiceName(ctx, v, tenant, name)
	if err != nil {
		return nil, err
	}
	newest := v.Releases(name)[0] // a service exists through its releases
	available := state.AvailableReleases(v, name)
	if len(available) > 0 {
		newest = available[0]
	}
	if r := v.FindRelease(name, cmp.Or(release, newest.ID)); r != nil {
		return r, nil
	}
	return nil, ci.FieldErrorf(ci.NotFound, "release", "service %s has no release %q; the newest is %s", name, ci.Cut(release, maxName), newest.Name())
}

// GetRelease returns a release and its deployments.
func (h hostingService) GetRelease(ctx context.Context, req *pb.GetReleaseRequest) (*pb.GetReleaseResponse, error) {
	v := h.a.cfg.Store.View()
	r, err := h.a.findRelease(ctx, v, req.GetTenant(), req.GetService(), req.GetRelease())
	if err != nil {
		return nil, err
	}
	res := &pb.GetReleaseResponse{Release: renderReleases(v, r)[0]}
	for _, s := range v.ServicesOf(r.Tenant) {
		if s.Key.Service != r.Service {
			continue
		}
		for _, d := range v.Deployments(s.Key) {
			if d.Release == r.ID {
				res.Deployments = append(res.Deployments, renderDeployment(v, d))
			}
		}
	}
	slices.SortStableFunc(res.Deployments, func(a, b *pb.Deployment) int { return b.GetStartedAt().AsTime().Compare(a.GetStartedAt().AsTime()) })
	return res, nil
}

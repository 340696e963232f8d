package api

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// removalService serves RemovalService.
type removalService struct{ a *API }

func renderRemoval(name string, dependents []state.Dependent) *pb.RemovalPlan {
	return &pb.RemovalPlan{Name: name, Dependents: renderDependents(dependents)}
}

func renderDependents(dependents []state.Dependent) (list []*pb.Dependent) {
	for _, d := range dependents {
		list = append(list, &pb.Dependent{Effect: string(d.Effect), Kind: d.Kind, Name: valid(d.Name), Detail: valid(d.Detail)})
	}
	return list
}

// GetServiceRemovalPlan lists what depends on a service.
func (s removalService) GetServiceRemovalPlan(ctx context.Context, req *pb.GetServiceRemovalPlanRequest) (*pb.RemovalPlan, error) {
	v := s.a.cfg.Store.View()
	name, tenant, err := s.a.findServiceName(ctx, v, req.GetTenant(), req.GetService())
	if err != nil {
		return nil, err
	}
	var removal state.Op = &state.RetireService{Tenant: tenant, Service: name, Force: true}
	if req.GetEnvironment() != "" {
		if _, err := findEnvironment(v, req.GetEnvironment()); err != nil {
			return nil, err
		}
		removal = &state.RemoveService{Key: service.Key{Environment: req.GetEnvironment(), Service: name}, KeepOwned: true}
	}
	dependents := state.ServiceDependents(v, name, req.GetEnvironment())
	return renderRemoval(name, s.a.withGateEffects(ctx, dependents, removal)), nil
}

// RetireService removes a service everywhere, and returns what that has affected.
func (s removalService) RetireService(ctx context.Context, req *pb.RetireServiceRequest) (*pb.RemovalPlan, error) {
	if req.GetService() == "" { // a repeated call must not pick the next service
		return nil, ci.FieldErrorf(ci.Invalid, "service", "name the service to retire")
	}
	note, err := reason(req.GetReason())
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	name, tenant, err := s.a.findServiceName(ctx, v, req.GetTenant(), req.GetService())
	if err != nil {
		return nil, err
	}
	op := &state.RetireService{Tenant: tenant, Service: name, Note: note, Force: req.GetForce()}
	plan := renderRemoval(name, s.a.withGateEffects(ctx, state.ServiceDependents(v, name, ""), op))
	return plan, s.a.propose(ctx, "", op)
}

// retired returns the retired services of a tenant, or of all that the caller administers.
func (s removalService) retired(ctx context.Context, tenant string) (list []*state.Tombstone, _ error) {
	in, err := s.a.tenantScope(ctx, tenant)
	if err != nil {
		return nil, err
	}
	v, who := s.a.cfg.Store.View(), s.a.cfg.Caller(ctx)
	for _, t := range v.Tenants() {
		if in(t.ID) && who.sees(t.ID) {
			list = append(list, state.RetiredServices(v, t.ID)...)
		}
	}
	return list, nil
}

// ListRetiredServices lists retired services.
func (s removalService) ListRetiredServices(ctx context.Context, req *pb.ListRetiredServicesRequest) (*pb.ListRetiredServicesResponse, error) {
	list, err := s.retired(ctx, req.GetTenant())
	res := &pb.ListRetiredServicesResponse{}
	for _, t := range list {
		res.Services = append(res.Services, &pb.RetiredService{
			Name: t.Service, Tenant: string(t.Tenant), Reason: t.Removal.Note, RetiredBy: t.Removal.By.String(), RetiredAt: timestamppb.New(t.Removal.At),
		})
	}
	return res, err
}

// ReinstateService ends a service's retirement. The name may have passed to another tenant since.
func (s removalService) ReinstateService(ctx context.Context, req *pb.ReinstateServiceRequest) (*pb.ReinstateServiceResponse, error) {
	list, err := s.retired(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	var op *state.ReinstateService
	for _, t := range list {
		if t.Service != req.GetService() {
			continue
		}
		if op != nil {
			return nil, ci.FieldErrorf(ci.Invalid, "tenant", "several tenants have retired a service %s; name one with --tenant", t.Service)
		}
		op = &state.ReinstateService{Tenant: t.Tenant, Service: t.Service}
	}
	if op == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "service", "there is no retired service %q that you administer; see `slipway service retired`",
			ci.Cut(req.GetService(), maxName))
	}
	return &pb.ReinstateServiceResponse{}, s.a.propose(ctx, "", op)
}

// GetUserRemovalPlan lists what depends on a user.
func (s removalService) GetUserRemovalPlan(_ context.Context, req *pb.GetUserRemovalPlanRequest) (*pb.RemovalPlan, error) {
	v, name := s.a.cfg.Store.View(), userName(req.GetUser())
	if v.User(name) == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "user", "there is no user %q; see `slipway user ls`", name)
	}
	return renderRemoval(name, state.UserDependents(v, name, req.GetRevokeNamedTokens(), time.Now())), nil
}

// GetTenantRemovalPlan lists what depends on a tenant.
func (s removalService) GetTenantRemovalPlan(ctx context.Context, req *pb.GetTenantRemovalPlanRequest) (*pb.RemovalPlan, error) {
	if req.GetTenant() == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "tenant", "name the tenant to delete")
	}
	t, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	dependents := state.TenantDependents(s.a.cfg.Store.View(), t.ID, time.Now())
	return renderRemoval(string(t.ID), s.a.withGateEffects(ctx, dependents, &state.DeleteTenant{Tenant: t.ID})), nil
}

// DeleteTenant deletes a tenant, and returns what that has affected.
func (s removalService) DeleteTenant(ctx context.Context, req *pb.DeleteTenantRequest) (*pb.RemovalPlan, error) {
	plan, unlinked, err := s.deleteTenant(ctx, req)
	if err != nil {
		return nil, err
	}
	plan.Dependents = append(plan.Dependents, s.removeWebhooks(ctx, unlinked)...)
	return plan, nil
}

// deleteTenant changes only the state. It also returns the tenant's former links.
func (s removalService) deleteTenant(ctx context.Context, req *pb.DeleteTenantRequest) (*pb.RemovalPlan, []*ci.Repo, error) {
	tenant := ci.TenantID(req.GetTenant())
	note, err := reason(req.GetReason())
	if err != nil {
		return nil, nil, err
	}
	if state.TenantDeleted(s.a.cfg.Store.View(), tenant) {
		return &pb.RemovalPlan{Name: req.GetTenant()}, nil, nil
	}
	plan, err := s.GetTenantRemovalPlan(ctx, &pb.GetTenantRemovalPlanRequest{Tenant: req.GetTenant()})
	if err != nil {
		return nil, nil, err
	}
	if req.GetConfirm() != req.GetTenant() {
		return nil, nil, ci.FieldErrorf(ci.Invalid, "confirm", "deleting a tenant destroys its secrets and settings; confirm it with %s", tenant)
	}
	repos := s.a.cfg.Store.View().ReposOf(tenant)
	if err := s.a.propose(ctx, "", &state.DeleteTenant{Tenant: tenant, Note: note}); err != nil {
		return nil, nil, err
	}
	return plan, repos, nil
}

// removeWebhooks removes the webhooks of former links from their forges, and returns those that remain.
func (s removalService) removeWebhooks(ctx context.Context, repos []*ci.Repo) (remaining []*pb.Dependent) {
	for _, r := range repos {
		warning := s.a.cfg.Links.RemoveWebhook(ctx, r)
		if warning != "" {
			remaining = append(remaining, &pb.Dependent{Effect: string(state.EffectStays), Kind: "webhook", Name: valid(r.String()), Detail: valid(warning)})
		}
	}
	return remaining
}

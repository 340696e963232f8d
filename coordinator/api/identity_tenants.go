package api

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// nameForm matches the names of tenants and pools, which appear in paths and labels.
var nameForm = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

func checkName(field, name string) error {
	if !nameForm.MatchString(name) {
		return ci.FieldErrorf(ci.Invalid, field, "cannot use %q as a name: it must have 1 to 63 lower-case letters, digits and hyphens, and no hyphen at its ends", name)
	}
	return nil
}

// CreateTenant creates a tenant, which has host access only if the request names that grant. It succeeds if the tenant
// already exists with the grants and the quota that the request names.
func (a *API) CreateTenant(ctx context.Context, req *pb.CreateTenantRequest) (*pb.CreateTenantResponse, error) {
	if err := checkName("id", req.GetId()); err != nil {
		return nil, err
	}
	t := ci.Tenant{ID: ci.TenantID(req.GetId()), MaxQueued: int(req.GetMaxQueued()), Restricted: true}
	defer a.editing.lock("tenant", req.GetId())()
	old := a.cfg.Store.View().Tenant(t.ID)
	err := checkNew(req.GetCreateOnly(), old != nil, "tenant "+req.GetId())
	if err != nil {
		return nil, err
	}
	if old != nil && old.CreatedBy != "" {
		return nil, ci.FieldErrorf(ci.Conflict, "tenant", "there is a tenant %s already, which user %s has created; choose another name", t.ID, old.CreatedBy)
	}
	if old != nil && !req.GetRestricted() {
		t.Restricted = old.Restricted // only the settings that the request names can conflict
	}
	for _, g := range req.GetGrants() {
		switch err := checkGrant("grants", g); {
		case err != nil:
			return nil, err
		case g != ci.GrantHostAccess:
			t.Grants = append(t.Grants, g)
		case req.GetRestricted():
			return nil, ci.FieldErrorf(ci.Invalid, "grants", "a restricted tenant cannot hold the grant %s", g)
		case old != nil && old.Restricted:
			return nil, ci.FieldErrorf(ci.Conflict, "tenant", "there is a tenant %s already, without %s; add that with `slipway tenant grant`", t.ID, g)
		default:
			t.Restricted = false
		}
	}
	changed, err := a.save(ctx, &state.CreateTenant{Tenant: t, New: true})
	if err != nil {
		return nil, err
	}
	return &pb.CreateTenantResponse{Tenant: a.tenantMessage(t.ID), Changed: changed}, nil
}

func (a *API) tenantMessage(id ci.TenantID) *pb.Tenant {
	v := a.cfg.Store.View()
	if t := v.Tenant(id); t != nil {
		return wire.Tenant(t, v.QueuedSteps(id))
	}
	return nil
}

// ListTenants lists the tenants that the caller sees.
func (a *API) ListTenants(ctx context.Context, _ *pb.ListTenantsRequest) (*pb.ListTenantsResponse, error) {
	who, res := a.cfg.Caller(ctx), &pb.ListTenantsResponse{}
	for _, t := range a.cfg.Store.View().Tenants() {
		if who.sees(t.ID) {
			res.Tenants = append(res.Tenants, a.tenantMessage(t.ID))
		}
	}
	return res, nil
}

// SetTenantQuota replaces a tenant's quota.
func (a *API) SetTenantQuota(ctx context.Context, req *pb.SetTenantQuotaRequest) (*pb.SetTenantQuotaResponse, error) {
	id := ci.TenantID(req.GetTenant())
	defer a.editing.lock("tenant", req.GetTenant())()
	changed, err := a.save(ctx, &state.SetQuota{Tenant: id, MaxQueued: int(req.GetMaxQueued())})
	if err != nil {
		return nil, err
	}
	return &pb.SetTenantQuotaResponse{Tenant: a.tenantMessage(id), Changed: changed}, nil
}

// CreatePool creates a pool.
func (a *API) CreatePool(ctx context.Context, req *pb.CreatePoolRequest) (*pb.CreatePoolResponse, error) {
	if err := checkName("name", req.GetName()); err != nil {
		return nil, err
	}
	p := ci.Pool{Name: req.GetName(), Tenant: ci.TenantID(req.GetTenant()), Shared: req.GetShared()}
	defer a.editing.lock("pool", p.Name)()
	err := checkNew(req.GetCreateOnly(), a.cfg.Store.View().Pool(p.Name) != nil, "pool "+p.Name)
	if err != nil {
		return nil, err
	}
	changed, err := a.save(ctx, &state.CreatePool{Pool: p})
	if err != nil {
		return nil, err
	}
	return &pb.CreatePoolResponse{Pool: wire.Pool(&p, a.agentsIn()[p.Name]), Changed: changed}, nil
}

func (a *API) agentsIn() map[string]int {
	n := map[string]int{}
	v := a.cfg.Store.View()
	for _, ag := range v.Agents() {
		if p := v.Pool(ag.Pool); p != nil && ag.State != ci.AgentGone {
			n[p.Name]++
		}
	}
	return n
}

// ListPools lists the pools that run the caller's steps.
func (a *API) ListPools(ctx context.Context, _ *pb.ListPoolsRequest) (*pb.ListPoolsResponse, error) {
	who, in, res := a.cfg.Caller(ctx), a.agentsIn(), &pb.ListPoolsResponse{}
	for _, p := range a.cfg.Store.View().Pools() {
		if p.Shared || who.sees(p.Tenant) {
			res.Pools = append(res.Pools, wire.Pool(p, in[p.Name]))
		}
	}
	return res, nil
}

// RemovePool removes an empty pool.
func (a *API) RemovePool(ctx context.Context, req *pb.RemovePoolRequest) (*pb.RemovePoolResponse, error) {
	return &pb.RemovePoolResponse{}, a.propose(ctx, "", &state.RemovePool{Pool: req.GetName()})
}

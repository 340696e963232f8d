package api

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const maxTemplateGroups = 100

type tenantService struct{ a *API }

// CreateOwnTenant creates a tenant from the template, with the caller as its admin.
func (s tenantService) CreateOwnTenant(ctx context.Context, req *pb.CreateOwnTenantRequest) (*pb.CreateOwnTenantResponse, error) {
	session, err := s.a.cfg.Caller(ctx).account()
	if err != nil {
		return nil, err
	}
	if err := checkName("name", req.GetName()); err != nil {
		return nil, err
	}
	id := ci.TenantID(req.GetName())
	defer s.a.editing.lock("tenant", req.GetName())()
	// The op refuses the name of a tenant that the caller cannot see, after it has checked that the caller may create one.
	exists := s.a.cfg.Store.View().Tenant(id) != nil && s.a.cfg.Caller(ctx).knows(id)
	err = checkNew(req.GetCreateOnly(), exists, "tenant "+req.GetName())
	if err != nil {
		return nil, err
	}
	changed, err := s.a.save(ctx, &state.CreateOwnTenant{Tenant: id, User: session.User})
	if err != nil {
		return nil, err
	}
	res := &pb.CreateOwnTenantResponse{Tenant: s.a.tenantMessage(id), Pool: string(id), Changed: changed}
	if t := s.a.cfg.Store.View().Tenant(id); t != nil {
		res.Quota = wire.TenantQuota(t)
	}
	return res, nil
}

// GetTenantTemplate returns the template of self-service tenants.
func (s tenantService) GetTenantTemplate(ctx context.Context, _ *pb.GetTenantTemplateRequest) (*pb.GetTenantTemplateResponse, error) {
	template := s.a.cfg.Store.View().TenantTemplate()
	if s.a.cfg.Caller(ctx).roleIn("") != ci.RoleAdmin {
		template.Groups = nil
	}
	return &pb.GetTenantTemplateResponse{Template: wire.TenantTemplate(template)}, nil
}

// SetTenantTemplate replaces the template of self-service tenants.
func (s tenantService) SetTenantTemplate(ctx context.Context, req *pb.SetTenantTemplateRequest) (*pb.SetTenantTemplateResponse, error) {
	m, v := req.GetTemplate(), s.a.cfg.Store.View()
	if len(m.GetGroups()) > maxTemplateGroups {
		return nil, ci.FieldErrorf(ci.Invalid, "groups", "the template names %d groups, and the limit is %d", len(m.GetGroups()), maxTemplateGroups)
	}
	template := ci.TenantTemplate{TenantsPerUser: int(m.GetTenantsPerUser()), OwnAgents: m.GetOwnAgents(), ImageQuota: m.GetImageQuotaBytes()}
	template.Quota, template.MaxQueued = wire.QuotaFrom(m.GetQuota())
	for _, group := range m.GetGroups() {
		if !slices.Contains(v.TenantTemplate().Groups, group) { // its provider may have been removed
			var err error
			if group, err = qualifyGroup(v, group); err != nil {
				return nil, err
			}
		}
		template.Groups = append(template.Groups, group)
	}
	stepTime, err := stepTimeOf(m.GetQuota(), v.TenantTemplate().MaxStepTime)
	if err != nil {
		return nil, err
	}
	template.MaxStepTime = stepTime
	changed, err := s.a.save(ctx, &state.SetTenantTemplate{Template: template})
	if err != nil {
		return nil, err
	}
	return &pb.SetTenantTemplateResponse{Template: wire.TenantTemplate(s.a.cfg.Store.View().TenantTemplate()), Changed: changed}, nil
}

// GetQuota returns a tenant's limits and usage.
func (s tenantService) GetQuota(ctx context.Context, req *pb.GetQuotaRequest) (*pb.GetQuotaResponse, error) {
	t, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	return &pb.GetQuotaResponse{
		Tenant:  string(t.ID),
		Limit:   wire.TenantQuota(t),
		Used:    wire.Quota(v.UsageOf(t.ID), v.QueuedSteps(t.ID)),
		Storage: &pb.StorageQuota{ImageBytes: t.ImageQuota, BackupBytes: t.BackupQuota, RetainedBytes: t.RetainedQuota},
	}, nil
}

// SetQuota replaces a tenant's limits.
func (s tenantService) SetQuota(ctx context.Context, req *pb.SetQuotaRequest) (*pb.SetQuotaResponse, error) {
	t, unlock, err := s.a.lockTenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	defer unlock()
	limit := cmp.Or(req.GetLimit(), &pb.Quota{})
	err = mergeEdit(limit, req.GetBase(), wire.TenantQuota(t), quotaSettings, "the quota of "+string(t.ID))
	if err != nil {
		return nil, err
	}
	updated := *t
	updated.Quota, updated.MaxQueued = wire.QuotaFrom(limit)
	if req.GetBase() != nil && limit.GetQueuedSteps() == wire.TenantQuota(t).GetQueuedSteps() {
		updated.MaxQueued = t.MaxQueued // the cluster's default stays a default
	}
	updated.MaxStepTime, err = stepTimeOf(limit, t.MaxStepTime)
	if err != nil {
		return nil, err
	}
	changed, err := s.a.save(ctx, &state.SetLimits{Tenant: t.ID, Quota: updated.Quota, MaxQueued: updated.MaxQueued, MaxStepTime: updated.MaxStepTime})
	if err != nil {
		return nil, err
	}
	return &pb.SetQuotaResponse{Tenant: string(t.ID), Limit: wire.TenantQuota(&updated), Changed: changed}, nil
}

// quotaSettings states every limit, because a request without a time limit keeps the current one.
func quotaSettings(q *pb.Quota) *pb.Quota {
	settings := proto.CloneOf(q)
	settings.MaxStepSeconds = new(q.GetMaxStepSeconds())
	return settings
}

// lockTenant is tenant for a call that changes the tenant's limits. It returns them as they are under the lock.
func (a *API) lockTenant(ctx context.Context, name string) (t *ci.Tenant, unlock func(), err error) {
	t, err = a.tenant(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	unlock = a.editing.lock("tenant", string(t.ID))
	return cmp.Or(a.cfg.Store.View().Tenant(t.ID), t), unlock, nil
}

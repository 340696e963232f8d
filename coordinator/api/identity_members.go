package api

import (
	"cmp"
	"context"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type memberService struct{ a *API }

type scopedRequest interface {
	GetTenant() string
	GetAllTenants() bool
}

// scope returns the tenant whose bindings a call concerns; empty is the cluster.
func (s memberService) scope(ctx context.Context, req scopedRequest) (ci.TenantID, error) {
	switch {
	case !req.GetAllTenants():
		t, err := s.a.tenant(ctx, req.GetTenant())
		if err != nil {
			return "", err
		}
		return t.ID, nil
	case req.GetTenant() != "":
		return "", ci.FieldErrorf(ci.Invalid, "tenant", "name either a tenant or all tenants")
	case !s.a.cfg.Caller(ctx).sees(""):
		return "", ci.FieldErrorf(ci.Forbidden, "all_tenants", "only a cluster administrator manages roles in all tenants")
	}
	return "", nil
}

// ListRoleBindings lists a tenant's members.
func (s memberService) ListRoleBindings(ctx context.Context, req *pb.ListRoleBindingsRequest) (*pb.ListRoleBindingsResponse, error) {
	tenant, err := s.scope(ctx, req)
	if err != nil {
		return nil, err
	}
	v, res := s.a.cfg.Store.View(), &pb.ListRoleBindingsResponse{}
	for _, b := range v.RoleBindings(tenant) {
		res.Bindings = append(res.Bindings, wire.RoleBinding(b, v.User(b.User)))
	}
	return res, nil
}

// SetRoleBinding adds a member or changes a member's role.
func (s memberService) SetRoleBinding(ctx context.Context, req *pb.SetRoleBindingRequest) (*pb.SetRoleBindingResponse, error) {
	b, err := s.binding(ctx, req, req.GetUser(), req.GetGroup())
	if err != nil {
		return nil, err
	}
	defer s.a.editing.lock("member", string(b.Tenant), b.Member())()
	before := s.a.cfg.Store.View()
	var current *pb.RoleBinding
	old := before.RoleBinding(&b)
	if old != nil {
		current = wire.RoleBinding(old, before.User(b.User))
	}
	settingsOf := func(m *pb.RoleBinding) *pb.SetRoleBindingRequest { return &pb.SetRoleBindingRequest{Role: m.GetRole()} }
	what := "member " + cmp.Or(b.User, b.Group)
	err = cmp.Or(checkNew(req.GetCreateOnly(), old != nil, what), mergeEdit(req, req.GetBase(), current, settingsOf, what))
	if err != nil {
		return nil, err
	}
	b.Role = cmp.Or(ci.Role(req.GetRole()), ci.RoleMember)
	err = s.set(ctx, b)
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	return &pb.SetRoleBindingResponse{
		Binding: wire.RoleBinding(cmp.Or(v.RoleBinding(&b), &b), v.User(b.User)), Changed: new(before.RoleBinding(&b) != v.RoleBinding(&b)),
	}, nil
}

// RemoveRoleBinding removes a member.
func (s memberService) RemoveRoleBinding(ctx context.Context, req *pb.RemoveRoleBindingRequest) (*pb.RemoveRoleBindingResponse, error) {
	b, err := s.binding(ctx, req, req.GetUser(), req.GetGroup())
	if err != nil {
		return nil, err
	}
	defer s.a.editing.lock("member", string(b.Tenant), b.Member())()
	return &pb.RemoveRoleBindingResponse{}, s.set(ctx, b)
}

// binding returns the binding that a request names, without a role.
func (s memberService) binding(ctx context.Context, req scopedRequest, user, group string) (b ci.RoleBinding, err error) {
	b = ci.RoleBinding{User: userName(user), Group: strings.TrimSpace(group)}
	b.Tenant, err = s.scope(ctx, req)
	if err != nil {
		return b, err
	}
	v := s.a.cfg.Store.View()
	// An existing binding may name a provider that has been removed.
	if b.Group != "" && v.RoleBinding(&b) == nil {
		b.Group, err = qualifyGroup(v, b.Group)
	}
	return b, err
}

// set stores a binding, or removes one without a role.
func (s memberService) set(ctx context.Context, b ci.RoleBinding) error {
	who := s.a.cfg.Caller(ctx)
	// Only a token without an owner is sure to keep its access once the last cluster admin is gone.
	keepAdmin := !who.sees("") || b.Tenant == "" && who.owner() != ""
	return s.a.propose(ctx, "", &state.SetRoleBinding{Binding: b, KeepAdmin: keepAdmin, EndGuests: b.Role == ""})
}

// userName accepts a user's name also as runs and audit entries show it.
func userName(typed string) string {
	return ci.Cut(strings.TrimPrefix(strings.ToLower(strings.TrimSpace(typed)), "user:"), maxLabel)
}

// qualifyGroup returns a group as PROVIDER:GROUP. The provider is part of the name
// because anyone may be able to create a group of the same name at another one.
func qualifyGroup(v *state.View, group string) (string, error) {
	group = strings.TrimSpace(group)
	prefix, name, found := strings.Cut(group, ":")
	p, providers := v.Provider(prefix), v.Providers()
	switch {
	case found && p != nil:
	case len(providers) == 1:
		p, name = providers[0], group
	case len(providers) == 0:
		return "", ci.FieldErrorf(ci.Invalid, "group", "groups come from a sign-in provider, and there is none; add one with `slipway provider set`")
	default:
		return "", ci.FieldErrorf(ci.Invalid, "group", "write the group as PROVIDER:GROUP, such as %s:%s", providers[0].Name, ci.Cut(group, maxLabel))
	}
	if name == "" || len(name) > maxLabel {
		return "", ci.FieldErrorf(ci.Invalid, "group", "the name of a group must have 1 to %d bytes", maxLabel)
	}
	return p.Group(name), nil
}

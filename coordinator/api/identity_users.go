package api

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultLinkTTL = time.Hour
	maxLinkTTL     = 7 * 24 * time.Hour
	maxProvider    = 32 << 10 // bytes of a provider's settings
)

var userNameForm = lazyregexp.New(`^[a-z0-9][a-z0-9._-]{0,39}$`)

type userService struct{ a *API }

// ListUsers lists all users.
func (s userService) ListUsers(context.Context, *pb.ListUsersRequest) (*pb.ListUsersResponse, error) {
	res := &pb.ListUsersResponse{}
	for _, u := range s.a.cfg.Store.View().Users() {
		res.Users = append(res.Users, wire.User(u))
	}
	return res, nil
}

// change proposes an op on a user and returns the user as changed.
func (s userService) change(ctx context.Context, name string, op state.Op) (*pb.User, error) {
	if err := s.a.propose(ctx, "", op); err != nil {
		return nil, err
	}
	if u := s.a.cfg.Store.View().User(name); u != nil {
		return wire.User(u), nil
	}
	return nil, ci.FieldErrorf(ci.NotFound, "user", "there is no user %q", name)
}

// RemoveUser ends all access of a user.
func (s userService) RemoveUser(ctx context.Context, req *pb.RemoveUserRequest) (*pb.RemoveUserResponse, error) {
	note, err := reason(req.GetReason())
	if err != nil {
		return nil, err
	}
	name := userName(req.GetUser())
	u, err := s.change(ctx, name, &state.RemoveUser{User: name, Note: note})
	if err == nil {
		err = s.revokeInvitations(ctx, name)
	}
	if err == nil && req.GetRevokeNamedTokens() {
		err = s.revokeNamedTokens(ctx, name)
	}
	return &pb.RemoveUserResponse{User: u}, err
}

// revokeNamedTokens uses a released op, so that removing a user works during an upgrade too.
func (s userService) revokeNamedTokens(ctx context.Context, user string) error {
	for _, t := range state.NamedTokens(s.a.cfg.Store.View(), user) {
		err := s.a.propose(ctx, "", &state.RevokeToken{ID: t.ID})
		if err != nil {
			return ci.Errorf(ci.KindOf(err), "user %s is removed, but token %s may still work; repeat the removal: %w", user, t.ID, err)
		}
	}
	return nil
}

// revokeInvitations deletes the invitations of a removed user, which would work again if the user became an admin again.
func (s userService) revokeInvitations(ctx context.Context, user string) error {
	v := s.a.cfg.Store.View()
	u := v.User(user)
	if u == nil || u.Removed == nil {
		return nil
	}
	for _, tenant := range v.Tenants() {
		for _, i := range state.InvitationsOf(v).In(tenant.ID, time.Now()) {
			if i.Owner != user {
				continue
			}
			err := s.a.propose(ctx, "", &state.RevokeInvitation{Tenant: i.Tenant, ID: i.ID})
			if err != nil && ci.KindOf(err) != ci.NotFound {
				return ci.Errorf(ci.KindOf(err), "cannot revoke invitation %s of the removed user %s; try again: %w", i.ID, user, err)
			}
		}
	}
	return nil
}

// ReinstateUser lets a removed user sign in again.
func (s userService) ReinstateUser(ctx context.Context, req *pb.ReinstateUserRequest) (*pb.ReinstateUserResponse, error) {
	name := userName(req.GetUser())
	err := s.revokeInvitations(ctx, name) // an interrupted removal, or that of an earlier version, has left them
	if err != nil {
		return nil, err
	}
	u, err := s.change(ctx, name, &state.ReinstateUser{User: name})
	return &pb.ReinstateUserResponse{User: u}, err
}

// CreateSignInLink returns a one-time sign-in link for a local user.
func (s userService) CreateSignInLink(ctx context.Context, req *pb.CreateSignInLinkRequest) (*pb.CreateSignInLinkResponse, error) {
	name := userName(req.GetUser())
	if !userNameForm.MatchString(name) && s.a.cfg.Store.View().User(name) == nil { // a guest's name has another form
		return nil, ci.FieldErrorf(ci.Invalid, "user", "cannot use %q as a user's name: it has 1 to 40 letters, digits, dots, hyphens and underscores", name)
	}
	ttl := defaultLinkTTL
	if req.GetTtlSeconds() != 0 {
		var err error
		if ttl, err = durationInRange("ttl_seconds", req.GetTtlSeconds(), time.Second, maxLinkTTL); err != nil {
			return nil, err
		}
	}
	code := id.Secret(tokenBytes)
	link := ci.Session{ID: ci.TokenID(id.New()), Hash: id.Hash(code), User: name}
	if err := s.a.propose(ctx, "", &state.CreateSignInLink{Link: link, TTL: ttl, ClusterAdmin: req.GetClusterAdmin()}); err != nil {
		return nil, err
	}
	created, err := s.a.storedSession(link.Hash)
	if err != nil {
		return nil, err
	}
	return &pb.CreateSignInLinkResponse{Url: s.a.cfg.SignIn.PublicURL() + "/auth/link?code=" + code, ExpiresAt: timestamppb.New(created.ExpiresAt)}, nil
}

type providerService struct{ a *API }

// SetProvider adds or replaces a sign-in provider.
func (s providerService) SetProvider(ctx context.Context, req *pb.SetProviderRequest) (*pb.SetProviderResponse, error) {
	m := req.GetProvider()
	if err := checkName("name", m.GetName()); err != nil {
		return nil, err
	}
	if proto.Size(req) > maxProvider {
		return nil, ci.FieldErrorf(ci.Invalid, "provider", "the provider's settings exceed the limit of %d bytes", maxProvider)
	}
	defer s.a.editing.lock("provider", m.GetName())()
	err := s.mergeProvider(req)
	if err != nil {
		return nil, err
	}
	p := ci.Provider{
		Name: m.GetName(), Kind: ci.ProviderKind(m.GetKind()), DisplayName: strings.TrimSpace(m.GetDisplayName()),
		URL: strings.TrimSpace(m.GetUrl()), ClientID: strings.TrimSpace(m.GetClientId()), Scopes: m.GetScopes(),
		GroupsClaim: m.GetGroupsClaim(), AllowedGroups: slices.Clone(m.GetAllowedGroups()), Forge: m.GetForge(),
	}
	if err := s.a.cfg.SignIn.Prepare(ctx, &p, req.GetClientSecret()); err != nil {
		return nil, err
	}
	op, err := s.a.cfg.Store.View().PlanProvider(p, req.GetExistingUsers())
	if err != nil {
		return nil, err
	}
	changed, err := s.a.save(ctx, op)
	if err != nil {
		return nil, err
	}
	return &pb.SetProviderResponse{Provider: wire.Provider(&p, s.a.cfg.SignIn.RedirectURL(p.Name)), Changed: changed}, nil
}

// mergeProvider enforces create_only and base.
func (s providerService) mergeProvider(req *pb.SetProviderRequest) error {
	var current *pb.Provider
	old := s.a.cfg.Store.View().Provider(req.GetProvider().GetName())
	if old != nil {
		current = wire.Provider(old, "")
	}
	// The request's client secret belongs to the client that the caller has read.
	clientOf := func(m *pb.Provider) *pb.Provider { return &pb.Provider{Url: m.GetUrl(), ClientId: m.GetClientId()} }
	settingsOf := func(m *pb.Provider) *pb.Provider {
		settings := proto.CloneOf(m)
		settings.RedirectUrl = ""
		return settings
	}
	what := "provider " + req.GetProvider().GetName()
	return cmp.Or(
		checkNew(req.GetCreateOnly(), old != nil, what),
		checkUnchanged(req.GetBase(), current, clientOf, what),
		mergeEdit(req.GetProvider(), req.GetBase(), current, settingsOf, what),
	)
}

// ListProviders lists the sign-in providers.
func (s providerService) ListProviders(context.Context, *pb.ListProvidersRequest) (*pb.ListProvidersResponse, error) {
	res := &pb.ListProvidersResponse{}
	for _, p := range s.a.cfg.Store.View().Providers() {
		res.Providers = append(res.Providers, wire.Provider(p, s.a.cfg.SignIn.RedirectURL(p.Name)))
	}
	return res, nil
}

// RemoveProvider removes a sign-in provider.
func (s providerService) RemoveProvider(ctx context.Context, req *pb.RemoveProviderRequest) (*pb.RemoveProviderResponse, error) {
	defer s.a.editing.lock("provider", req.GetName())()
	return &pb.RemoveProviderResponse{}, s.a.propose(ctx, "", &state.RemoveProvider{Provider: ci.Cut(req.GetName(), maxLabel)})
}

package api

import (
	"context"
	"math"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/expiry"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// tokenPrefix lets secret scanners recognize leaked tokens.
	tokenPrefix = "swt_"
	tokenBytes  = 32
	maxTTL      = 10 * 365 * 24 * time.Hour
	maxLabel    = 256 // bytes of a display name
)

// CreateToken creates an API token. It takes no idempotency key, because the secret is shown only once. A retry
// creates another token, and the first can be revoked.
func (a *API) CreateToken(ctx context.Context, req *pb.CreateTokenRequest) (*pb.CreateTokenResponse, error) {
	who := a.cfg.Caller(ctx)
	t := ci.Token{ID: ci.TokenID(id.New()), User: strings.TrimSpace(req.GetUser()), Team: strings.TrimSpace(req.GetTeam()), Role: ci.Role(req.GetRole()), Owner: who.owner()}
	if t.Role == "" {
		t.Role = ci.RoleMember
	}
	switch {
	case t.User == "" || len(t.User) > maxLabel || len(t.Team) > maxLabel:
		return nil, ci.FieldErrorf(ci.Invalid, "user", "cannot create a token: it needs a user, and user and team have at most %d bytes", maxLabel)
	case t.Role != ci.RoleViewer && t.Role != ci.RoleMember && t.Role != ci.RoleAdmin:
		return nil, ci.FieldErrorf(ci.Invalid, "role", "cannot create a token with the role %q: it is viewer, member or admin", t.Role)
	case req.GetAllTenants() && req.GetTenant() != "":
		return nil, ci.FieldErrorf(ci.Invalid, "tenant", "cannot create a token of tenant %s for all tenants: it is one or the other", req.GetTenant())
	case req.GetAllTenants() && who.Tenant != "":
		return nil, ci.FieldErrorf(ci.Forbidden, "all_tenants", "cannot create a token for all tenants with one of tenant %s", who.Tenant)
	}
	ttl, err := durationInRange("ttl_seconds", req.GetTtlSeconds(), 0, maxTTL)
	if err != nil {
		return nil, err
	}
	if !req.GetAllTenants() {
		tenant, err := a.tenant(ctx, req.GetTenant())
		if err != nil {
			return nil, err
		}
		t.Tenant = tenant.ID
	}
	secret := tokenPrefix + id.Secret(tokenBytes)
	t.Hash = id.Hash(secret)
	if err := a.propose(ctx, "", &state.CreateToken{Token: t, TTL: ttl}); err != nil {
		return nil, err
	}
	created := a.cfg.Store.View().Token(t.ID)
	if created == nil {
		return nil, ci.Errorf(ci.Conflict, "token %s was revoked as soon as it was created", t.ID)
	}
	return &pb.CreateTokenResponse{Token: a.tokenMessage(created), Secret: secret}, nil
}

// durationInRange converts a request's seconds to a duration, which must be between low and high.
func durationInRange(field string, s float64, low, high time.Duration) (time.Duration, error) {
	if math.IsNaN(s) || s < low.Seconds() || s > high.Seconds() {
		return 0, ci.FieldErrorf(ci.Invalid, field, "%s is %.0f, it must be %.0f to %.0f, which is %s", field, s, low.Seconds(), high.Seconds(), high)
	}
	return time.Duration(s * float64(time.Second)), nil
}

// ListTokens lists the tokens that the caller administers.
func (a *API) ListTokens(ctx context.Context, req *pb.ListTokensRequest) (*pb.ListTokensResponse, error) {
	only := ci.TenantID(req.GetTenant())
	if only != "" {
		if _, err := a.tenant(ctx, req.GetTenant()); err != nil {
			return nil, err
		}
	}
	who, res := a.cfg.Caller(ctx), &pb.ListTokensResponse{}
	for _, t := range a.cfg.Store.View().Tokens() {
		if who.sees(t.Tenant) && (only == "" || t.Tenant == only) {
			res.Tokens = append(res.Tokens, a.tokenMessage(t))
		}
	}
	return res, nil
}

// RevokeToken revokes a token.
func (a *API) RevokeToken(ctx context.Context, req *pb.RevokeTokenRequest) (*pb.RevokeTokenResponse, error) {
	who := a.cfg.Caller(ctx)
	a.revoking.Lock()
	defer a.revoking.Unlock()
	v := a.cfg.Store.View()
	t := v.Token(ci.TokenID(strings.ToLower(req.GetToken())))
	if t == nil || !who.sees(t.Tenant) {
		return nil, ci.FieldErrorf(ci.NotFound, "token", "there is no token %q; `slipway token ls` lists their ids", req.GetToken())
	}
	if !req.GetForce() && isLastAdmin(v, t, a.cfg.Now(), time.Now()) {
		return nil, ci.FieldErrorf(ci.Conflict, "force",
			"without token %s, no user or lasting token would administer the cluster; create another with `slipway token create --role admin --all-tenants`, or force the revocation", t.ID)
	}
	if err := a.propose(ctx, "", &state.RevokeToken{ID: t.ID}); err != nil {
		return nil, err
	}
	return &pb.RevokeTokenResponse{Token: a.tokenMessage(t)}, nil
}

func (a *API) tokenMessage(t *ci.Token) *pb.Token {
	now := a.cfg.Now()
	m := wire.Token(t, now)
	m.Expired = expiry.Token(t, now, time.Now())
	return m
}

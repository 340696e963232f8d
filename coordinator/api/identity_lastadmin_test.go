package api

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestLastAdminTokenNeedsForce(t *testing.T) {
	t.Parallel()
	token := func(role ci.Role, tenant ci.TenantID, ttl time.Duration) func(*fixture) {
		return func(b *fixture) {
			b.do(&state.CreateToken{Token: ci.Token{ID: "other", Hash: "other", Role: role, Tenant: tenant}, TTL: ttl})
		}
	}
	for name, c := range map[string]struct {
		add  func(*fixture)
		last bool
	}{
		"a member's token":       {token(ci.RoleMember, "", 0), true},
		"a tenant's admin token": {token(ci.RoleAdmin, ci.DefaultTenant, 0), true},
		"a token for an hour":    {token(ci.RoleAdmin, "", time.Hour), true},
		"a token for a month":    {token(ci.RoleAdmin, "", 720*time.Hour), false},
		"a permanent token":      {token(ci.RoleAdmin, "", 0), false},
		"a local admin":          {func(b *fixture) { b.localAdmin("ann") }, true},
		"a local admin's token": {func(b *fixture) {
			b.localAdmin("ann")
			b.do(&state.CreateToken{Token: ci.Token{ID: "other", Hash: "other", Role: ci.RoleAdmin, Owner: "ann"}})
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			initial := b.store.View().Tokens()
			c.add(b)
			for _, old := range initial {
				b.do(&state.RevokeToken{ID: old.ID})
			}
			b.do(&state.CreateToken{Token: ci.Token{ID: "own", Hash: auth.Hash("own-secret"), Role: ci.RoleAdmin}})
			_, answer := b.post("/slipway.v1.IdentityService/RevokeToken", "own-secret", `{"token":"own"}`)
			kept := b.store.View().Token("own") != nil
			if kept != c.last {
				t.Errorf("the token is kept: %v; the answer is %s", kept, answer)
			}
			_, answer = b.post("/slipway.v1.IdentityService/RevokeToken", "own-secret", `{"token":"own","force":true}`)
			if b.store.View().Token("own") != nil {
				t.Errorf("with force, the answer is %s", answer)
			}
		})
	}
}

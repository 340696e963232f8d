// Package auth says who calls the API and what they may do.
package auth

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Principal is a caller whose token is known.
type Principal struct {
	Actor  ci.Actor
	Role   ci.Role
	Tenant ci.TenantID // the only one the caller sees; empty is every tenant
	// Access is set if the rights come from a user's role bindings. Role and
	// Tenant are then its Summary for the called method.
	Access *ci.Access
}

type key struct{}

// With returns a context that carries p.
func With(ctx context.Context, p Principal) context.Context { return context.WithValue(ctx, key{}, p) }

// From returns the caller. Behind the interceptor there always is one; the zero
// Principal may do nothing.
func From(ctx context.Context) Principal {
	p, _ := ctx.Value(key{}).(Principal)
	return p
}

// Can reports whether the principal holds the permission. For a user, it reports
// whether the permission holds in every tenant in which the current call may proceed.
func (p Principal) Can(need Permission) bool {
	want, known := roleFor[need]
	if need == Govern && p.Tenant != "" {
		return false
	}
	return known && p.Role.Covers(want)
}

// calling returns the principal as it acts in a method with this permission.
func (p Principal) calling(need Permission) Principal {
	if p.Access != nil {
		access := *p.Access
		access.Need = roleFor[need]
		p.Access = &access
		p.Role, p.Tenant = access.Summary()
	}
	return p
}

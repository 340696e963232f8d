package api

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Limits for the admins of self-service tenants.
const (
	maxOwnJoinTokens = 100 // of a pool
	maxOwnJoinUses   = 100
)

// managesPool reports whether the caller may manage the join tokens and nodes of a
// pool. Below a cluster administrator that holds only for an isolated pool, because
// an agent of any other pool receives credentials for every tenant's data.
func (c Caller) managesPool(v *state.View, name string) bool {
	p := v.Pool(name)
	return c.sees("") || p != nil && p.Isolated && c.sees(p.Tenant)
}

// errNotOwnPool is the same for every pool, so it does not reveal which ones exist.
var errNotOwnPool = ci.Errorf(ci.Forbidden,
	"only a cluster administrator can do this, except in the pool of a self-service tenant that you administer; `slipway pool ls` lists your pools")

func (c Caller) managesAnyPool(v *state.View) bool {
	return slices.ContainsFunc(v.Pools(), func(p *ci.Pool) bool { return c.managesPool(v, p.Name) })
}

// checkJoinToken refuses a join token that the caller may not create. It fills in
// the pool for the admin of one tenant.
func (c Caller) checkJoinToken(v *state.View, t *ci.JoinToken) error {
	if c.sees("") {
		return nil
	}
	if t.Pool == "" {
		t.Pool = string(c.Tenant)
	}
	existing := 0
	for _, other := range v.JoinTokens() {
		if other.Pool == t.Pool {
			existing++
		}
	}
	switch {
	case t.Role != ci.NodeAgent || !c.managesPool(v, t.Pool):
		return errNotOwnPool
	case !v.TenantTemplate().OwnAgents:
		return ci.Errorf(ci.Forbidden, "tenants cannot join their own agents to this cluster; an administrator can allow it with `slipway tenant template --own-agents`")
	case t.Uses > maxOwnJoinUses:
		return ci.FieldErrorf(ci.Invalid, "uses", "a tenant's join token can admit at most %d agents", maxOwnJoinUses)
	case existing >= maxOwnJoinTokens:
		return ci.Errorf(ci.Conflict, "pool %s has reached the limit of %d join tokens; revoke one first", t.Pool, maxOwnJoinTokens)
	}
	return nil
}

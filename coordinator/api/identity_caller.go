package api

import "github.com/slipway-ci/slipway/shared/ci"

// The interceptor has checked that the caller may call the method in some tenant.
// A user has a role per tenant, so the handler still has to ask about the tenant of
// its object. It does so through sees, or through a lookup that authorizes: tenant,
// find or manage. None of them takes a permission as an argument: they apply the
// one from the permission table, so a handler cannot ask for too little.

// sees reports whether this call may read or change a tenant's objects. The
// empty tenant stands for objects of the whole cluster.
func (c Caller) sees(t ci.TenantID) bool {
	if c.Access != nil {
		return c.Access.Allows(t)
	}
	return c.Tenant == "" || c.Tenant == t
}

// roleIn returns the caller's role in a tenant, or "".
func (c Caller) roleIn(t ci.TenantID) ci.Role {
	switch {
	case c.Access != nil:
		return c.Access.Rights.In(t)
	case c.sees(t):
		return c.Role
	}
	return ""
}

// knows reports whether a tenant's objects exist for the caller. If they do not,
// every answer is the same as for a name that was never used. A lookup that
// filters with knows must pass its result to authorize.
func (c Caller) knows(t ci.TenantID) bool { return c.sees(t) || c.roleIn(t) != "" }

// authorize refuses a caller whose role in a known tenant is too low for this call.
func (c Caller) authorize(t ci.TenantID) error {
	if c.sees(t) {
		return nil
	}
	if c.Access == nil || !c.knows(t) {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", t)
	}
	return ci.Errorf(ci.Forbidden, "this needs the role %s in tenant %s, and %s has the role %s; ask an admin of the tenant",
		c.Access.Need, t, c.Actor.Name, c.roleIn(t))
}

// owner returns the user whose rights bound a token that the caller creates, or "".
func (c Caller) owner() string {
	if c.Access == nil {
		return ""
	}
	return c.Access.User
}

// session returns the browser session or personal token of the call, or nil.
func (c Caller) session() *ci.Session {
	if c.Access == nil {
		return nil
	}
	return c.Access.Session
}

// account returns the session of a caller who may act for the user's whole
// account, which a personal token that is limited to a tenant or role may not.
func (c Caller) account() (*ci.Session, error) {
	s := c.session()
	switch {
	case s == nil:
		return nil, ci.Errorf(ci.Forbidden, "this needs a signed-in user, and the call has an API token; run `slipway login`")
	case s.Tenant != "" || s.Role != "":
		return nil, ci.Errorf(ci.Forbidden, "this needs all of the user's rights, and the personal token is limited; run `slipway login`")
	}
	return s, nil
}

package ci

// SeveralTenants stands in a caller's Tenant field when the caller is limited to
// some tenants but not to exactly one. It is no valid tenant name, so code that
// reads only that field denies access.
const SeveralTenants TenantID = "(several)"

var roleRanks = map[Role]int{RoleViewer: 1, RoleMember: 2, RoleAdmin: 3}

// Valid reports whether r is one of the three roles.
func (r Role) Valid() bool { return roleRanks[r] > 0 }

// Covers reports whether r has all rights of o. Every role covers the empty one.
func (r Role) Covers(o Role) bool { return roleRanks[r] >= roleRanks[o] }

func lowerRole(a, b Role) Role {
	if a.Covers(b) {
		return b
	}
	return a
}

// Rights are a caller's roles.
type Rights struct {
	All     Role // in every tenant, and for the cluster itself
	Tenants map[TenantID]Role
}

// In returns the role in a tenant, or "". The empty tenant is the cluster.
func (r Rights) In(t TenantID) Role {
	if role := r.Tenants[t]; !r.All.Covers(role) {
		return role
	}
	return r.All
}

// Grant raises the role in a tenant, or in all tenants if t is empty.
func (r *Rights) Grant(t TenantID, role Role) {
	switch {
	case t == "" && !r.All.Covers(role):
		r.All = role
	case t != "" && !r.Tenants[t].Covers(role):
		if r.Tenants == nil {
			r.Tenants = map[TenantID]Role{}
		}
		r.Tenants[t] = role
	}
}

// Limit returns the rights within one tenant and up to one role. An empty
// argument sets no limit.
func (r Rights) Limit(tenant TenantID, role Role) (out Rights) {
	if role == "" {
		role = RoleAdmin
	}
	if tenant != "" {
		out.Grant(tenant, lowerRole(r.In(tenant), role))
		return out
	}
	out.Grant("", lowerRole(r.All, role))
	for t, has := range r.Tenants {
		out.Grant(t, lowerRole(has, role))
	}
	return out
}

// Covers reports whether r includes everything in o.
func (r Rights) Covers(o Rights) bool {
	for t, role := range o.Tenants {
		if !r.In(t).Covers(role) {
			return false
		}
	}
	return r.All.Covers(o.All)
}

// Access describes a call whose rights come from a user's role bindings: one
// with a session, a personal token, or an API token that a user created.
type Access struct {
	User    string
	Session *Session // nil for an API token
	Rights  Rights
	// Need is the role that the called method requires in the tenant of its object.
	Need Role
}

// Allows reports whether the call may proceed in a tenant.
func (a *Access) Allows(t TenantID) bool {
	role := a.Rights.In(t)
	return role != "" && role.Covers(a.Need)
}

// Summary reduces the access to one role and one tenant, as a token has them. It
// never overstates: the role is the lowest among the tenants in which the call
// may proceed, or "" if there is none, and the tenant is empty only if the call
// may proceed everywhere.
func (a *Access) Summary() (role Role, tenant TenantID) {
	if a.Allows("") {
		return a.Rights.All, ""
	}
	tenant = SeveralTenants
	for t, has := range a.Rights.Tenants {
		if a.Allows(t) && (role == "" || role.Covers(has)) {
			role = has
		}
		if len(a.Rights.Tenants) == 1 && a.Rights.All == "" {
			tenant = t
		}
	}
	return role, tenant
}

package state

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[DeleteTenant](5) }

// DeleteTenant deletes a tenant with its access and settings, unless it still runs something or
// has data; see TenantDependents. It is idempotent.
//
// The name stays reserved. It is part of bucket paths, caches on agents, audit entries and the
// subject of ID tokens that cloud roles trust, all of which another tenant of that name would inherit.
type DeleteTenant struct {
	Tenant ci.TenantID
	Note   string `json:",omitempty"`
}

// Name returns "tenant.delete".
func (*DeleteTenant) Name() string { return "tenant.delete" }

// TenantDeleted reports whether a name is that of a deleted tenant.
func TenantDeleted(v *View, tenant ci.TenantID) bool { return v.tombstone(tenant, "") != nil }

// checkNotDeleted refuses whatever would bring back a deleted tenant, its access or its work.
func (v *View) checkNotDeleted(tenant ci.TenantID) error {
	if !TenantDeleted(v, tenant) {
		return nil
	}
	return ci.FieldErrorf(ci.Conflict, "tenant", "tenant %s was deleted, and its name cannot be used again", tenant)
}

func (o *DeleteTenant) apply(x *tx) error {
	v := x.view()
	if TenantDeleted(v, o.Tenant) {
		return nil
	}
	if v.Tenant(o.Tenant) == nil {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", ci.Cut(string(o.Tenant), maxID))
	}
	if o.Tenant == ci.DefaultTenant {
		return ci.FieldErrorf(ci.Invalid, "tenant", "cannot delete tenant %s: requests that name no tenant use it", o.Tenant)
	}
	var blockers []string
	for _, d := range v.tenantBlockers(o.Tenant) {
		blockers = append(blockers, d.Kind+" "+d.Name)
	}
	if len(blockers) > 0 {
		return ci.FieldErrorf(ci.Conflict, "tenant", "cannot delete tenant %s because of %s; `slipway tenant rm %[1]s --dry-run` lists the remedies",
			o.Tenant, abridged(blockers))
	}
	for _, r := range v.ReposOf(o.Tenant) {
		x.nested(&UnlinkRepo{ID: r.ID})
	}
	for _, name := range v.ServiceNames(o.Tenant) {
		x.pinName(name)
		x.freeName(name)
	}
	x.deleteAccess(o.Tenant)
	x.deleteSettings(o.Tenant)
	x.putTombstone(o.Tenant, "", o.Note)
	x.t.tenants.delete(o.Tenant)
	x.changes.tenants[o.Tenant] = struct{}{}
	x.record(ci.AuditEntry{Tenant: o.Tenant, Before: "tenant " + string(o.Tenant), Reason: o.Note}, true)
	return nil
}

// deleteAccess deletes every credential and role that is limited to a tenant.
func (x *tx) deleteAccess(tenant ci.TenantID) {
	v := x.view()
	for _, t := range v.Tokens() {
		if t.Tenant == tenant {
			x.nested(&RevokeToken{ID: t.ID})
		}
	}
	for _, b := range v.RoleBindings(tenant) {
		x.t.bindings.delete(keyOfBinding(b))
		x.record(ci.AuditEntry{Action: "member.remove", Tenant: tenant, Before: describeBinding(b)}, false)
	}
	pools := v.poolsOf(tenant)
	deleteRows(x.t.joins, func(t *ci.JoinToken) bool { return slices.Contains(pools, t.Pool) })
	deleteRows(x.t.pools, func(p *ci.Pool) bool { return p.Tenant == tenant })
	deleteRows(x.t.sessions, func(s *ci.Session) bool { return s.Tenant == tenant })
	deleteRows(x.t.invitations, func(i *ci.Invitation) bool { return i.Tenant == tenant })
}

// deleteSettings leaves the data keys, without which the tenant's archived runs could not be read.
func (x *tx) deleteSettings(tenant ci.TenantID) {
	deleteRows(x.t.secretVersions, func(s *ci.Secret) bool { return s.ID.Tenant == tenant })
	deleteRows(x.t.variables, func(v *ci.Variable) bool { return v.Tenant == tenant })
	deleteRows(x.t.cacheRemovals, func(r *cacheRemovals) bool { return r.Tenant == tenant })
	deleteRows(x.t.policies, func(r *policy.Revision) bool { return r.Policy.Tenant == tenant })
	deleteRows(x.t.domains, func(d *ReservedDomain) bool { return d.Tenant == tenant })
	deleteRows(x.t.certificates, func(c *Certificate) bool { return c.ID.Tenant == tenant })
	deleteRows(x.t.databases, func(d *Database) bool { return d.Tenant == tenant })
	deleteRows(x.t.releases, func(r *service.Release) bool { return r.Tenant == tenant })
	deleteRows(x.t.servedLabels, func(l *ci.ServedLabel) bool { return l.Tenant == tenant })
	deleteRows(x.t.tagOwners, func(t *tagOwner) bool { return t.Tenant == tenant })
	deleteRows(x.t.tombstones, func(t *Tombstone) bool { return t.Tenant == tenant })
}

func (v *View) poolsOf(tenant ci.TenantID) (names []string) {
	for _, p := range v.Pools() {
		if p.Tenant == tenant {
			names = append(names, p.Name)
		}
	}
	return names
}

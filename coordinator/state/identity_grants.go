package state

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[SetGrant](3) }

// SetGrant gives a tenant a grant or revokes it.
type SetGrant struct {
	Tenant ci.TenantID
	Grant  string
	Held   bool
}

// Name returns "tenant.grant".
func (*SetGrant) Name() string { return "tenant.grant" }

func (o *SetGrant) apply(x *tx) error {
	old, ok := x.t.tenants.get(o.Tenant)
	if !ok {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	}
	if old.Granted(o.Grant) == o.Held {
		return nil
	}
	t := *old
	switch {
	case o.Grant == ci.GrantHostAccess:
		t.Restricted = !o.Held
	case o.Held:
		t.Grants = append(slices.Clone(old.Grants), o.Grant)
	default:
		t.Grants = slices.DeleteFunc(slices.Clone(old.Grants), func(g string) bool { return g == o.Grant })
	}
	x.t.tenants.put(t.ID, &t)
	x.changes.tenants[t.ID] = struct{}{}
	if o.Held {
		x.record(ci.AuditEntry{Tenant: t.ID, After: o.Grant}, false)
	} else {
		x.record(ci.AuditEntry{Tenant: t.ID, Action: "tenant.revoke", Before: o.Grant}, false)
	}
	return nil
}

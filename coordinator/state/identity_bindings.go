package state

import (
	"cmp"
	"slices"
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func init() { addOp[SetRoleBinding](3) }

// maxBindings bounds the role bindings of one tenant.
const maxBindings = 1000

type bindingKey struct {
	Tenant ci.TenantID
	Member string
}

func (k bindingKey) less(o bindingKey) bool {
	return cmp.Or(cmp.Compare(k.Tenant, o.Tenant), cmp.Compare(k.Member, o.Member)) < 0
}

func keyOfBinding(b *ci.RoleBinding) bindingKey { return bindingKey{b.Tenant, b.Member()} }

const bindingsByMember = 0

var bindingTable = register(tableSpec[bindingKey, *ci.RoleBinding]{
	name: "binding", field: func(t *tables) **table[bindingKey, *ci.RoleBinding] { return &t.bindings },
	less: bindingKey.less, key: keyOfBinding,
	indexes: indexed(func(b *ci.RoleBinding, emit func(string)) { emit(join(strconv.Quote(b.Member()), string(b.Tenant))) }),
})

// bindingsOf returns the bindings in all tenants that have the same member as like.
func (t *tables) bindingsOf(like *ci.RoleBinding) (list []*ci.RoleBinding) {
	member := like.Member()
	t.bindings.indexes[bindingsByMember].ascend(strconv.Quote(member)+sep, func(s string) bool {
		b, _ := t.bindings.get(bindingKey{ci.TenantID(split(s)[1]), member})
		list = append(list, b)
		return true
	})
	return list
}

// RoleBinding returns the stored binding with the same tenant and member as like, or nil.
func (v *View) RoleBinding(like *ci.RoleBinding) *ci.RoleBinding {
	b, _ := v.t.bindings.get(keyOfBinding(like))
	return b
}

// RoleBindings returns a tenant's bindings, groups first. The empty tenant has the
// cluster-wide ones.
func (v *View) RoleBindings(tenant ci.TenantID) (list []*ci.RoleBinding) {
	v.t.bindings.ascend(bindingKey{Tenant: tenant}, func(k bindingKey, b *ci.RoleBinding) bool {
		if k.Tenant == tenant {
			list = append(list, b)
		}
		return k.Tenant == tenant
	})
	return list
}

// Rights returns a user's roles at the given time. Active is false if the user
// has no access at all: the user or a guest's inviter was removed, or their provider no longer admits them.
func (v *View) Rights(user string, now time.Time) (rights ci.Rights, active bool) {
	u := UserAt(v, user, now)
	if u == nil || u.Removed != nil || v.t.sponsorRemoved(u) {
		return rights, false
	}
	if p := v.Provider(u.Provider); u.Provider != ci.LocalProvider && (p == nil || !p.Admits(u, now)) {
		return rights, false
	}
	bindings := v.t.bindingsOf(&ci.RoleBinding{User: user})
	for _, g := range u.GroupsAt(now) {
		bindings = append(bindings, v.t.bindingsOf(&ci.RoleBinding{Group: g})...)
	}
	for _, b := range bindings {
		rights.Grant(b.Tenant, b.Role)
	}
	return rights, true
}

// UserAt returns a user whose groups are needed, or nil. The groups of a sign-in that is dated in the future would
// never expire, so they are left out.
func UserAt(v *View, name string, now time.Time) *ci.User {
	u := v.User(name)
	if u == nil || !v.invalid(u.SignedInAt, now) {
		return u
	}
	withoutGroups := *u
	withoutGroups.Groups = nil
	return &withoutGroups
}

// ownerAdministers reports whether the user who created a join token could still create it.
func (t *tables) ownerAdministers(token *ci.JoinToken) bool {
	if token.Owner == "" {
		return true
	}
	rights, _ := (&View{t: *t}).Rights(token.Owner, t.meta.Stamp.Wall)
	return rights.In(t.pool(token.Pool).owner()) == ci.RoleAdmin
}

// SetRoleBinding adds or replaces a binding, or removes it if its role is empty.
type SetRoleBinding struct {
	Binding ci.RoleBinding
	// KeepAdmin refuses a change that would leave the tenant without an admin binding.
	KeepAdmin bool
	// EndGuests also removes the guests of a removed user from the tenant, since that user may be behind them.
	EndGuests bool `json:",omitempty"`
}

// Name returns "member.set".
func (*SetRoleBinding) Name() string { return "member.set" }

func (o *SetRoleBinding) apply(x *tx) error {
	b := o.Binding
	if _, ok := x.t.tenants.get(b.Tenant); !ok && b.Tenant != "" {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", b.Tenant)
	}
	old, had := x.t.bindings.get(keyOfBinding(&b))
	all := (&View{t: *x.t}).RoleBindings(b.Tenant)
	leaves := func(c *ci.RoleBinding) bool {
		u, ok := x.t.users.get(c.User)
		return o.EndGuests && b.Role == "" && ok && u.Guest != nil && slices.Contains(u.Guest.Sponsors, b.User)
	}
	otherAdmin := slices.ContainsFunc(all, func(c *ci.RoleBinding) bool { return c != old && c.Role == ci.RoleAdmin && !leaves(c) })
	switch {
	case (b.User == "") == (b.Group == ""):
		return ci.FieldErrorf(ci.Invalid, "user", "name either a user or a group")
	case b.Role != "" && !b.Role.Valid():
		return ci.FieldErrorf(ci.Invalid, "role", "there is no role %q; use viewer, member or admin", b.Role)
	case b.Role == "" && !had:
		return ci.FieldErrorf(ci.NotFound, "user", "%s is not a member; `slipway member ls` lists the members", b.Member())
	case o.KeepAdmin && had && old.Role == ci.RoleAdmin && b.Role != ci.RoleAdmin && !otherAdmin:
		if b.Tenant == "" {
			return ci.Errorf(ci.Conflict, "%s is the last cluster administrator; add another one first", b.Member())
		}
		return ci.Errorf(ci.Conflict, "%s is the last admin of tenant %s; add another admin first", b.Member(), b.Tenant)
	case !had && len(all) >= maxBindings:
		return ci.Errorf(ci.Conflict, "cannot add %s: the limit is %d members; bind a group instead", b.Member(), maxBindings)
	case b.Role == "":
		x.t.bindings.delete(keyOfBinding(old))
		x.record(ci.AuditEntry{Action: "member.remove", Tenant: b.Tenant, Before: describeBinding(old)}, false)
		for _, guest := range all {
			if leaves(guest) {
				x.t.bindings.delete(keyOfBinding(guest))
				x.record(ci.AuditEntry{Action: "member.remove", Tenant: b.Tenant, Before: describeBinding(guest), Reason: "a guest of " + b.User}, false)
			}
		}
		return nil
	}
	if err := x.t.checkOwner(b.User); err != nil {
		return err
	}
	x.bind(b)
	return nil
}

func (x *tx) bind(b ci.RoleBinding) {
	entry := ci.AuditEntry{Action: "member.set", Tenant: b.Tenant, After: describeBinding(&b)}
	if old, ok := x.t.bindings.get(keyOfBinding(&b)); ok {
		if old.Role == b.Role {
			return
		}
		entry.Before = describeBinding(old)
	}
	b.CreatedBy, b.CreatedAt = x.actor, x.stamp.Wall
	x.t.bindings.put(keyOfBinding(&b), &b)
	x.record(entry, false)
}

func describeBinding(b *ci.RoleBinding) string {
	text := b.Member() + " as " + string(b.Role)
	if b.Tenant == "" {
		text += " in all tenants"
	}
	return text
}

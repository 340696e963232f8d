package state

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/fairshare"
)

func init() {
	addOp[CreateInvitation](4)
	addOp[RevokeInvitation](4)
	addOp[AcceptInvitation](4)
	addOp[ConfirmGuest](4)
}

const (
	// maxInvitations bounds the open invitations of one tenant.
	maxInvitations = 100
	// maxGuests bounds the guests of a cluster, so that invitations cannot use up maxUsers.
	maxGuests = 1000
)

// The indexes of invitations.
const (
	invitationsByTenant = 0
	invitationsByEnd    = 1
)

var invitationTable = register(tableSpec[string, *ci.Invitation]{
	name: "invitation", field: func(t *tables) **table[string, *ci.Invitation] { return &t.invitations },
	less: cmp.Less[string], key: func(i *ci.Invitation) string { return i.Hash },
	indexes: indexed(
		func(i *ci.Invitation, emit func(string)) { emit(join(string(i.Tenant), string(i.ID), i.Hash)) },
		func(i *ci.Invitation, emit func(string)) { emit(join(sortable(sinceEpoch(i.ExpiresAt)), i.Hash)) },
	),
	sweep: func(t *tables, _ ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.invitations.indexes[invitationsByEnd], t.sweepTime(), 0, limit) {
			t.invitations.delete(split(s)[1])
		}
	},
})

// Invitations reads the invitations of a view.
type Invitations struct{ v *View }

// InvitationsOf returns the invitations of a view.
func InvitationsOf(v *View) Invitations { return Invitations{v} }

// open reports whether an invitation has not expired, and its creator could still create it.
func (s Invitations) open(i *ci.Invitation, now time.Time) bool {
	rights, _ := s.v.Rights(i.Owner, now)
	valid := now.Before(i.ExpiresAt) && !s.v.invalid(i.CreatedAt, now)
	return valid && (i.Owner == "" || rights.In(i.Tenant) == ci.RoleAdmin)
}

// Open returns the invitation whose code has this hash. The error is the same for every code that cannot be used.
func (s Invitations) Open(hash string, now time.Time) (*ci.Invitation, error) {
	if i, ok := s.v.t.invitations.get(hash); ok && s.open(i, now) {
		return i, nil
	}
	return nil, ci.FieldErrorf(ci.NotFound, "code", "the invitation has expired, was revoked or has already been used; ask for a new one")
}

// In returns the unexpired invitations of a tenant, by ID.
func (s Invitations) In(tenant ci.TenantID, now time.Time) (list []*ci.Invitation) {
	s.v.t.invitations.indexes[invitationsByTenant].ascend(string(tenant)+sep, func(key string) bool {
		if i, _ := s.v.t.invitations.get(split(key)[2]); now.Before(i.ExpiresAt) {
			list = append(list, i)
		}
		return true
	})
	return list
}

// AdmitGuests reports whether an invitation may create a user. A cluster with a provider admits only that provider's users.
func (s Invitations) AdmitGuests() bool { return s.v.t.providers.len() == 0 }

// sponsorRemoved reports whether a user is the guest of a removed user, who could otherwise keep access through that account.
func (t *tables) sponsorRemoved(u *ci.User) bool {
	return u.Guest != nil && slices.ContainsFunc(u.Guest.Sponsors, func(name string) bool {
		sponsor, ok := t.users.get(name)
		return ok && sponsor.Removed != nil
	})
}

func describeInvitation(i *ci.Invitation) string {
	return "invitation " + string(i.ID) + " as " + string(i.Role)
}

// CreateInvitation adds an invitation.
type CreateInvitation struct {
	Invitation ci.Invitation
	TTL        time.Duration
}

// Name returns "invitation.create".
func (*CreateInvitation) Name() string { return "invitation.create" }

func (o *CreateInvitation) apply(x *tx) error {
	i := o.Invitation
	if err := cmp.Or(checkID("invitation", string(i.ID)), checkID("invitation", i.Hash), x.t.checkOwner(i.Owner)); err != nil {
		return err
	}
	_, taken := x.t.invitations.get(i.Hash)
	switch {
	case x.view().Tenant(i.Tenant) == nil:
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", i.Tenant)
	case !i.Role.Valid():
		return ci.FieldErrorf(ci.Invalid, "role", "there is no role %q; use viewer, member or admin", i.Role)
	case o.TTL <= 0:
		return ci.FieldErrorf(ci.Invalid, "ttl_seconds", "an invitation must last longer than %s", o.TTL)
	case taken:
		return ci.Errorf(ci.Conflict, "invitation %s already exists", i.ID)
	case len(InvitationsOf(x.view()).In(i.Tenant, x.stamp.Wall)) >= maxInvitations:
		return ci.Errorf(ci.Conflict, "tenant %s has reached the limit of %d open invitations; revoke one", i.Tenant, maxInvitations)
	}
	i.CreatedBy, i.CreatedAt, i.ExpiresAt = x.actor, x.stamp.Wall, x.stamp.Wall.Add(o.TTL)
	x.t.invitations.put(i.Hash, &i)
	x.record(ci.AuditEntry{Tenant: i.Tenant, After: describeInvitation(&i)}, false)
	return nil
}

// RevokeInvitation deletes an invitation.
type RevokeInvitation struct {
	Tenant ci.TenantID
	ID     ci.TokenID
}

// Name returns "invitation.revoke".
func (*RevokeInvitation) Name() string { return "invitation.revoke" }

func (o *RevokeInvitation) apply(x *tx) error {
	for _, i := range InvitationsOf(x.view()).In(o.Tenant, x.stamp.Wall) {
		if i.ID == o.ID {
			x.t.invitations.delete(i.Hash)
			x.record(ci.AuditEntry{Tenant: i.Tenant, Before: describeInvitation(i)}, false)
			return nil
		}
	}
	return ci.FieldErrorf(ci.NotFound, "id", "tenant %s has no open invitation %q; it may have been used", o.Tenant, o.ID)
}

// AcceptInvitation uses up an invitation, and binds its role to a user.
type AcceptInvitation struct {
	Hash string
	// User exists, unless Link is set. It then suggests the name of a new guest, whom Link signs in.
	User    string
	Link    *ci.Session
	LinkTTL time.Duration
	// Share limits the tenant to its share of the cluster's guests. Every new request sets it.
	Share bool `json:",omitempty"`
}

// Name returns "invitation.accept".
func (*AcceptInvitation) Name() string { return "invitation.accept" }

func (o *AcceptInvitation) apply(x *tx) error {
	i, err := InvitationsOf(x.view()).Open(o.Hash, x.stamp.Wall)
	if err != nil {
		return err
	}
	if len(x.view().RoleBindings(i.Tenant)) >= maxBindings {
		return ci.Errorf(ci.Conflict, "tenant %s has reached the limit of %d members", i.Tenant, maxBindings)
	}
	name := o.User
	if o.Link == nil {
		err = x.checkInvitee(name, i)
	} else {
		name, err = o.addGuest(x, i)
	}
	if err != nil {
		return err
	}
	x.t.invitations.delete(i.Hash)
	before := describeInvitation(i) + " from " + i.CreatedBy.String()
	x.recordAs(name, ci.AuditEntry{Tenant: i.Tenant, Before: before, After: "user " + name})
	proposer := x.actor
	x.actor = i.CreatedBy // the member list shows who gave the role
	x.bind(ci.RoleBinding{Tenant: i.Tenant, User: name, Role: i.Role})
	x.actor = proposer
	return nil
}

// checkInvitee keeps an invitation open for its recipient when a member tries the link, and never lowers a role.
func (x *tx) checkInvitee(name string, i *ci.Invitation) error {
	if _, err := x.t.activeUser(name); err != nil {
		return err
	}
	if rights, _ := x.view().Rights(name, x.stamp.Wall); rights.In(i.Tenant).Covers(i.Role) {
		return ci.Errorf(ci.Conflict,
			"%s already has the role %s in tenant %s, so the invitation stays open", name, rights.In(i.Tenant), i.Tenant)
	}
	return nil
}

// addGuest always creates a user, so that no invitation signs anyone in as an existing one.
func (o *AcceptInvitation) addGuest(x *tx, i *ci.Invitation) (string, error) {
	if !InvitationsOf(x.view()).AdmitGuests() {
		return "", ci.Errorf(ci.Forbidden, "this cluster has a sign-in provider; sign in, and then accept the invitation")
	}
	guests := slices.DeleteFunc(rowsOf(x.t.users), func(u *ci.User) bool { return u.Guest == nil || u.Removed != nil })
	if len(guests) >= maxGuests {
		return "", ci.Errorf(ci.Conflict,
			"the cluster has reached the limit of %d guests; an administrator can add a sign-in provider", maxGuests)
	}
	guest := &ci.Guest{InvitedBy: i.CreatedBy, Sponsors: i.Sponsors}
	if o.Share {
		guest.Tenant = i.Tenant
		all := len(guests)
		own := len(slices.DeleteFunc(guests, func(u *ci.User) bool { return u.Guest.Tenant != i.Tenant }))
		if !fairshare.Allows(own, all, maxGuests) {
			return "", ci.Errorf(ci.Conflict,
				"tenant %s has %d guests, which is its limit; an administrator can remove some, or add a sign-in provider", i.Tenant, own)
		}
	}
	name, err := x.t.freeUserName(ci.GuestPrefix + o.User)
	link := *o.Link
	link.Kind, link.User = ci.SessionLink, name
	if err = cmp.Or(err, x.checkSession(&link, o.LinkTTL)); err != nil {
		return "", err
	}
	x.t.users.put(name, &ci.User{
		Name: name, Provider: ci.LocalProvider, Issuer: ci.LocalProvider, Subject: name, CreatedAt: x.stamp.Wall,
		Guest: guest,
	})
	x.putSession(link, o.LinkTTL)
	return name, nil
}

// ConfirmGuest makes a guest an ordinary local user. The caller has checked that the actor is independent of the guest.
type ConfirmGuest struct{ User string }

// Name returns "user.confirm".
func (*ConfirmGuest) Name() string { return "user.confirm" }

func (o *ConfirmGuest) apply(x *tx) error {
	old, err := x.t.activeUser(o.User)
	if err != nil || old.Guest == nil {
		return err
	}
	u := *old
	u.Guest = nil
	x.t.users.put(u.Name, &u)
	x.record(ci.AuditEntry{Before: "guest of " + old.Guest.InvitedBy.String(), After: "user " + u.Name}, false)
	return nil
}

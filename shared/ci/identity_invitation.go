package ci

import "time"

// Invitation gives a role in a tenant to the first user who presents its code. Only the code's hash is stored.
type Invitation struct {
	ID     TokenID
	Hash   string
	Tenant TenantID
	Role   Role
	Note   string
	// Owner is the user whose rights bound the invitation, or "" if a token without an owner created it.
	Owner string
	// Sponsors are the users who may be behind CreatedBy, and so may know the code.
	Sponsors  []string
	CreatedBy Actor
	CreatedAt time.Time
	ExpiresAt time.Time
}

// GuestPrefix starts the name of each user that an invitation creates. No provider and no
// sign-in link yields such a name, so a guest cannot take one that a policy or a colleague expects.
const GuestPrefix = "_"

// Guest marks a user whose only proof of identity is an invitation's code. The invitation's creator could have opened
// it, so a guest does not count as a separate person.
type Guest struct {
	InvitedBy Actor
	// Sponsors count as contributors wherever the guest does.
	Sponsors []string
	// Tenant is the tenant of the invitation, whose share of the cluster's guests this one takes.
	Tenant TenantID `json:",omitempty"`
}

// CheckApprover returns why no approval or review by the user counts, or nil.
func (u *User) CheckApprover() error {
	if u == nil || u.Guest == nil {
		return nil
	}
	return Errorf(Forbidden, "%s is a guest, whose approval counts only after a cluster administrator has confirmed the account", u.Name)
}

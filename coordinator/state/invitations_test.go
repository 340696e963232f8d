package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// invitationOps holds every op of invitations, with every field set.
func invitationOps() []Op {
	invitation := ci.Invitation{ID: "i1", Hash: "ih1", Tenant: "shop", Role: ci.RoleMember, Note: "n", Owner: "admin", Sponsors: []string{"admin"}}
	return []Op{
		&CreateInvitation{Invitation: invitation, TTL: time.Hour},
		&RevokeInvitation{Tenant: "shop", ID: "i1"},
		&CreateInvitation{Invitation: invitation, TTL: time.Hour},
		&AcceptInvitation{Hash: "ih1", User: "bob", Link: &ci.Session{ID: "s5", Hash: "sh5"}, LinkTTL: time.Minute},
		&ConfirmGuest{User: "_bob"},
	}
}

package pipeline

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// One person who opens their own invitation is still one person, whichever of the two accounts approves.
func TestGuestAndInviterAreOnePerson(t *testing.T) {
	for requester, approvers := range map[string]map[string]string{
		"eve":     {"_puppet": "is a guest"},
		"_puppet": {"eve": "eve", "_other": "is a guest"},
	} {
		t.Run(requester, func(t *testing.T) {
			b := currentBed(t, plainFile)
			for _, name := range []string{"puppet", "other"} {
				invitation := ci.Invitation{ID: "i", Hash: name, Tenant: "shop", Role: ci.RoleMember, Sponsors: []string{"eve"}}
				b.must(&state.CreateInvitation{Invitation: invitation, TTL: time.Hour})
				b.must(&state.AcceptInvitation{Hash: name, User: name, Link: &ci.Session{ID: "l", Hash: name}, LinkTTL: time.Minute})
			}
			b.policy("promote: { approvals: 1 }")
			b.ship(nil)
			release, err := NewRelease(b.view(), "shop", &b.view().Releases("api")[0].File, imageOf("unreviewed"), "")
			b.check(err)
			b.ask(requester, Request{Key: beta, Via: promotion.ViaDeploy, NewRelease: release})
			b.settle()
			p := b.ask(requester, Request{Key: prod, Via: promotion.ViaDeploy, Release: release.ID})
			for name, refusal := range approvers {
				b.refuses(b.approve(name, p), refusal)
			}
			b.must(&state.ConfirmGuest{User: "_other"})
			b.check(b.approve("_other", p))
			b.reach(prod, promotion.Deploying)
		})
	}
}

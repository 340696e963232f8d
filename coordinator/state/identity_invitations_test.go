package state

import (
	"fmt"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// invitationOps holds every op of invitations, with every field set.
func invitationOps() []Op {
	invitation := ci.Invitation{
		ID: "i1", Hash: "ih1", Tenant: "shop", Role: ci.RoleMember, Note: "n", Owner: "admin", Sponsors: []string{"admin"},
	}
	return []Op{
		&CreateInvitation{Invitation: invitation, TTL: time.Hour},
		&RevokeInvitation{Tenant: "shop", ID: "i1"},
		&CreateInvitation{Invitation: invitation, TTL: time.Hour},
		&AcceptInvitation{Hash: "ih1", User: "bob", Link: &ci.Session{ID: "s5", Hash: "sh5"}, LinkTTL: time.Minute},
		&ConfirmGuest{User: "_bob"},
	}
}

func invite(hash, owner string, role ci.Role) *CreateInvitation {
	invitation := ci.Invitation{ID: ci.TokenID(hash), Hash: hash, Tenant: "shop", Role: role, Owner: owner}
	return &CreateInvitation{Invitation: invitation, TTL: time.Hour}
}

func joinAsGuest(hash, name string) *AcceptInvitation {
	return &AcceptInvitation{Hash: hash, User: name, Link: &ci.Session{ID: "l", Hash: "link-" + hash}, LinkTTL: time.Minute}
}

func TestInvitationIsUsedOnce(t *testing.T) {
	t.Parallel()
	w := signInWorld(t)
	for _, name := range []string{"ann", "bob", "eve"} {
		w.must(w.signIn(name, name))
	}
	w.must(bind("shop", "ann", ci.RoleAdmin))
	w.must(invite("h", "ann", ci.RoleMember))
	w.fails(&AcceptInvitation{Hash: "h", User: "ann"}, ci.Conflict) // it would lower her role
	w.fails(joinAsGuest("h", "eve"), ci.Forbidden)                  // there is a provider
	w.must(&AcceptInvitation{Hash: "h", User: "bob"})
	w.fails(&AcceptInvitation{Hash: "h", User: "eve"}, ci.NotFound)
	if w.roleOf("ann", "shop") != ci.RoleAdmin || w.roleOf("bob", "shop") != ci.RoleMember || w.roleOf("eve", "shop") != "" {
		t.Errorf("bindings: %+v", w.s.View().RoleBindings("shop"))
	}
}

func TestInvitationEnds(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]Op{
		"revoked":         &RevokeInvitation{Tenant: "shop", ID: "h"},
		"creator demoted": &SetRoleBinding{Binding: ci.RoleBinding{Tenant: "shop", User: "ann", Role: ci.RoleMember}},
		"creator removed": &RemoveUser{User: "ann"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := signInWorld(t)
			w.must(w.signIn("1", "ann"))
			w.must(w.signIn("2", "bob"))
			w.must(bind("shop", "ann", ci.RoleAdmin))
			w.must(invite("h", "ann", ci.RoleAdmin))
			w.fails(&RevokeInvitation{Tenant: "other", ID: "h"}, ci.NotFound)
			invitations, now := InvitationsOf(w.s.View()), w.stamp().Wall
			if _, err := invitations.Open("h", now); err != nil {
				t.Fatal(err)
			}
			if _, err := invitations.Open("h", now.Add(time.Hour)); err == nil || len(invitations.In("shop", now.Add(time.Hour))) > 0 {
				t.Error("the invitation has not expired")
			}
			w.must(end)
			w.fails(&AcceptInvitation{Hash: "h", User: "bob"}, ci.NotFound)
		})
	}
}

func TestGuestIsAlwaysANewUser(t *testing.T) {
	t.Parallel()
	w := signInWorld(t)
	w.must(&RemoveProvider{Provider: "sso"})
	w.must(&CreateSignInLink{Link: ci.Session{ID: "l", Hash: "link", User: "admin"}, TTL: time.Hour, ClusterAdmin: true})
	for i, want := range []struct{ asked, got string }{{"admin", "_admin"}, {"admin", "_admin-2"}, {"ann", "_ann"}} {
		hash := fmt.Sprint("h", i)
		w.must(invite(hash, "", ci.RoleViewer))
		w.must(joinAsGuest(hash, want.asked))
		link := w.s.View().Session("link-"+hash, w.stamp().Wall)
		if link.User != want.got || w.s.View().User(want.got).CheckApprover() == nil {
			t.Errorf("the guest who asked for %s is %+v", want.asked, w.s.View().User(link.User))
		}
	}
	w.must(&SetProvider{Provider: ci.Provider{Name: "sso", URL: issuer}})
	w.must(w.signIn("1", "ann"))
	if u := w.s.View().UserBySubject(issuer, "1"); u.Name != "ann" || w.roleOf("ann", "shop") != "" {
		t.Errorf("a guest has claimed the name of %+v", u)
	}
}

func TestRemovedInviterKeepsNoAccessThroughAGuest(t *testing.T) {
	t.Parallel()
	w := signInWorld(t)
	w.must(w.signIn("1", "ann"))
	w.must(&RemoveProvider{Provider: "sso"})
	op := invite("h", "", ci.RoleAdmin)
	op.Invitation.Sponsors = []string{"ann"}
	w.must(op)
	w.must(joinAsGuest("h", "bob"))
	for _, step := range []struct {
		op   Op
		want ci.Role
	}{{&RemoveUser{User: "ann"}, ""}, {&ConfirmGuest{User: "_bob"}, ci.RoleAdmin}} {
		if w.must(step.op); w.roleOf("_bob", "shop") != step.want {
			t.Errorf("after %s the guest has the role %q", step.op.Name(), w.roleOf("_bob", "shop"))
		}
	}
}

func TestOpenInvitationsAreLimited(t *testing.T) {
	t.Parallel()
	w := signInWorld(t)
	w.fails(invite("h", "", "owner"), ci.Invalid)
	for i := range maxInvitations {
		w.must(invite(fmt.Sprint("h", i), "", ci.RoleMember))
	}
	w.fails(invite("h", "", ci.RoleMember), ci.Conflict)
}

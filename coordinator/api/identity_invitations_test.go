package api

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/contributors"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// redeem exchanges the hash of a sign-in link for a session, and returns its secret.
func (b *fixture) redeem(hash string) string {
	secret := ci.SessionPrefix + id.New()
	b.do(&state.ExchangeSession{From: hash, Session: ci.Session{ID: "s", Hash: id.Hash(secret), Kind: ci.SessionBrowser}, TTL: time.Hour})
	return secret
}

func (b *fixture) localAdmin(name string) string {
	b.do(&state.CreateSignInLink{Link: ci.Session{ID: "l", Hash: name, User: name}, TTL: time.Hour, ClusterAdmin: true})
	return b.redeem(name)
}

// guest invites an admin of tenant shop with a credential, accepts as a guest and returns the guest's session.
func (b *fixture) guest(inviter, name string) string {
	b.t.Helper()
	var answer struct {
		URL        string
		SignInPath string `json:"sign_in_path"`
	}
	ask := func(token, method, body string) {
		if code, got := b.post("/slipway.v1.InvitationService/"+method, token, body); code != http.StatusOK ||
			json.Unmarshal([]byte(got), &answer) != nil {
			b.t.Fatalf("%s: %d %s", method, code, got)
		}
	}
	ask(inviter, "CreateInvitation", `{"tenant":"shop","role":"admin","note":"private note"}`)
	_, code, _ := strings.Cut(answer.URL, "/invite#")
	if status, got := b.post("/slipway.v1.InvitationService/GetInvitation", "", `{"code":"`+code+`"}`); status != http.StatusOK ||
		strings.Contains(got, "private") {
		b.t.Errorf("a preview gets %d %s", status, got)
	}
	b.call(http.StatusBadRequest, "", "InvitationService/JoinAsGuest", `{"code":"`+code+`","name":"gitea/ann"}`)
	b.call(http.StatusForbidden, "secret-ada", "InvitationService/AcceptInvitation", `{"code":"`+code+`"}`)
	ask("", "JoinAsGuest", `{"code":"`+code+`","name":"`+name+`"}`)
	b.call(http.StatusNotFound, "", "InvitationService/JoinAsGuest", `{"code":"`+code+`","name":"again"}`)
	return b.redeem(id.Hash(strings.TrimPrefix(answer.SignInPath, "/auth/link?code=")))
}

func TestLastClusterAdminKeepsTheRole(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	ann, leave := b.localAdmin("ann"), `{"all_tenants":true,"user":"ann"}`
	if code, got := b.post("/slipway.v1.MemberService/RemoveRoleBinding", ann, leave); !strings.Contains(got, "last cluster administrator") {
		t.Errorf("got %d %s", code, got)
	}
	b.localAdmin("bob")
	b.call(http.StatusOK, ann, "MemberService/RemoveRoleBinding", leave)
}

func TestOnlyASecondPersonConfirmsAGuest(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	ann, bob := b.localAdmin("ann"), b.localAdmin("bob")
	token := b.call(http.StatusOK, ann, "IdentityService/CreateToken", `{"user":"robot","role":"admin","all_tenants":true}`)
	first := b.guest(token, "first")
	b.guest(first, "second")
	if behind := contributors.Behind(b.store.View(), ci.Actor{Kind: ci.ActorUser, Name: "_second"}); !slices.Contains(behind, "ann") {
		t.Errorf("a token and a guest have hidden the inviter: %v", behind)
	}
	b.do(&state.SetRoleBinding{Binding: ci.RoleBinding{User: "_first", Role: ci.RoleAdmin}})
	for _, same := range []string{ann, token, first} {
		b.call(http.StatusForbidden, same, "InvitationService/ConfirmGuest", `{"user":"_second"}`)
	}
	allow := &ci.Approvers{}
	if allow.Check(&ci.Run{}, b.store.View().User("_second"), time.Now()) == nil {
		t.Error("a guest may decide a block step")
	}
	b.call(http.StatusOK, bob, "InvitationService/ConfirmGuest", `{"user":"_second"}`)
	if err := allow.Check(&ci.Run{}, b.store.View().User("_second"), time.Now()); err != nil {
		t.Error(err)
	}
	b.call(http.StatusOK, bob, "UserService/CreateSignInLink", `{"user":"_second"}`)
	b.call(http.StatusBadRequest, bob, "UserService/CreateSignInLink", `{"user":"_unknown"}`)

	_, audit := b.post("/slipway.v1.AdminService/ListAudit", bob, `{"limit":100}`)
	for _, action := range []string{"invitation.create", "invitation.accept", "user.confirm"} {
		if !strings.Contains(audit, action) {
			t.Errorf("the audit log lacks %s: %s", action, audit)
		}
	}
}

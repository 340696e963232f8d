package api

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/rpc"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type roles = map[ci.TenantID]ci.Role

// user signs a user in, binds the roles and returns the session's secret.
func (b *fixture) user(name string, has roles) string {
	b.t.Helper()
	secret := ci.SessionPrefix + id.New()
	b.do(&state.SetProvider{Provider: ci.Provider{Name: "sso", URL: "https://sso.example"}})
	b.do(&state.SignIn{
		User:    ci.User{Name: name, Provider: "sso", Issuer: "https://sso.example", Subject: name, Groups: []string{"sso:dev"}},
		Session: &ci.Session{ID: ci.TokenID(id.New()), Hash: id.Hash(secret)}, TTL: time.Hour,
	})
	for tenant, role := range has {
		b.do(&state.SetRoleBinding{Binding: ci.RoleBinding{Tenant: tenant, User: name, Role: role}})
	}
	return secret
}

// call expects a status, and returns the secret in the answer if there is one.
func (b *fixture) call(want int, token, method, body string) (secret string) {
	b.t.Helper()
	code, got := b.post("/slipway.v1."+method, token, body)
	if code != want {
		b.t.Errorf("%s %s: %d %s, want %d", method, body, code, got, want)
	}
	var answer struct{ Secret string }
	_ = json.Unmarshal([]byte(got), &answer)
	return answer.Secret
}

// In every method, a user has exactly the rights of a token with the user's role in
// the object's tenant, whatever roles the user has elsewhere.
func TestRolesElsewhereCountForNothing(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		has  roles
		like ci.Role // in shop; empty is the admin of another tenant
	}{
		"outsider":        {roles{"mine": ci.RoleAdmin}, ""},
		"outsider of two": {roles{"mine": ci.RoleAdmin, "default": ci.RoleAdmin}, ""},
		"viewer":          {roles{"mine": ci.RoleAdmin, "shop": ci.RoleViewer}, ci.RoleViewer},
		"member":          {roles{"mine": ci.RoleAdmin, "shop": ci.RoleMember}, ci.RoleMember},
		"viewer of all":   {roles{"mine": ci.RoleAdmin, "": ci.RoleViewer}, ci.RoleViewer},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, fill := seedShop(t)
			token := "secret-mia"
			if c.like != "" {
				b.as("like", c.like, "shop")
				token = "secret-like"
			}
			for _, method := range everyMethod() {
				crossing, path := crossings[method], "/slipway.v1."+method
				session := b.user("uma", c.has)
				before := b.store.View().Index()
				code, got := b.post(path, session, fill.Replace(crossing.body))
				changed := b.store.View().Index() != before
				if crossing.want == noObject {
					for _, theirs := range []string{"token:sue", "otto", "shopper"} {
						// Every role sees runs and agents, but only an admin sees tokens.
						if strings.Contains(got, theirs) && (c.like == "" || strings.Contains(method, "Token")) {
							t.Errorf("%s shows tenant shop: %s", method, got)
						}
					}
					continue
				}
				want, _ := b.post(path, token, fill.Replace(crossing.body))
				if c.like == ci.RoleMember && (method == "PromotionService/ApprovePromotion" || method == "PromotionService/RejectPromotion") {
					want = http.StatusOK // no token may decide a promotion
				}
				if c.has[""] != "" && method == "PlanService/PlanChanges" {
					want = http.StatusOK // it needs a role in all tenants, which the token lacks
				}
				refused := code == http.StatusForbidden || code == http.StatusNotFound && want == http.StatusForbidden
				if c.like == "" && (code != want || changed) || refused != (want == http.StatusForbidden) || refused && changed {
					t.Errorf("%s: %d %s (changed the state: %t); a token with the same role gets %d", method, code, got, changed, want)
				}
			}
		})
	}
}

// A user without a role, such as anyone whom the provider admits, reaches only
// their own account. Without credentials, only signing in works.
func TestCallersWithoutARole(t *testing.T) {
	t.Parallel()
	b, fill := seedShop(t)
	for _, method := range append(everyMethod(), "ClusterService/GetCluster") {
		if rpc.Lookup("/slipway.v1." + method).Streams {
			continue // they take another content type; the interceptor treats them alike
		}
		body := fill.Replace(crossings[method].body)
		if body == "" {
			body = `{}`
		}
		public := method == "SessionService/ListSignInOptions" || method == "SessionService/RedeemLogin"
		byCode := method == "InvitationService/GetInvitation" || method == "InvitationService/JoinAsGuest" // and the body has none
		if code, got := b.post("/slipway.v1."+method, "", body); (code == http.StatusOK) != public ||
			byCode && code != http.StatusNotFound {
			t.Errorf("%s without credentials: %d %s", method, code, got)
		}
		own := strings.HasPrefix(method, "SessionService/") || strings.HasPrefix(method, "PersonalTokenService/") ||
			method == "TenantService/CreateOwnTenant" || method == "TenantService/GetTenantTemplate" ||
			byCode || method == "InvitationService/AcceptInvitation"
		if code, got := b.post("/slipway.v1."+method, b.user("new", nil), body); (code == http.StatusForbidden) == own {
			t.Errorf("%s without a role: %d %s", method, code, got)
		}
	}
}

func TestUserOfSeveralTenantsNamesOne(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	b.call(http.StatusOK, b.user("uma", roles{"mine": ci.RoleAdmin}), "TenantService/GetQuota", `{}`)
	b.call(http.StatusBadRequest, b.user("uma", roles{"shop": ci.RoleViewer}), "TenantService/GetQuota", `{}`)
}

func TestPersonalTokens(t *testing.T) {
	t.Parallel()
	b, fill := seedShop(t)
	const create, members = "PersonalTokenService/CreatePersonalToken", "MemberService/SetRoleBinding"
	session := b.user("uma", roles{"mine": ci.RoleAdmin, "shop": ci.RoleViewer})
	b.call(http.StatusNotFound, session, create, `{"name":"n","tenant":"default"}`)
	b.call(http.StatusForbidden, "secret-ada", create, `{"name":"n"}`)

	asAdmin := b.call(http.StatusOK, session, create, `{"name":"n","tenant":"shop","role":"admin"}`)
	b.call(http.StatusOK, asAdmin, "RunService/GetRun", fill.Replace(`{"run":"RUN"}`))
	b.call(http.StatusForbidden, asAdmin, "RunService/CancelRun", fill.Replace(`{"run":"RUN"}`))
	b.call(http.StatusNotFound, asAdmin, "TenantService/GetQuota", `{"tenant":"mine"}`)
	b.call(http.StatusForbidden, asAdmin, create, `{"name":"wider"}`)

	full := b.call(http.StatusOK, session, create, `{"name":"n","ttl_seconds":3600}`)
	b.call(http.StatusBadRequest, full, create, `{"name":"longer","ttl_seconds":7200}`)
	b.call(http.StatusForbidden, full, "SessionService/ApproveLogin", `{}`)
	b.call(http.StatusOK, full, members, `{"tenant":"mine","group":"dev","role":"viewer"}`)
	b.call(http.StatusForbidden, full, members, `{"all_tenants":true,"user":"uma","role":"admin"}`)
	b.call(http.StatusForbidden, full, "IdentityService/CreateToken", `{"user":"bot","all_tenants":true}`)

	// Tokens follow their user's current role, also those created through another token.
	child := b.call(http.StatusOK, full, "IdentityService/CreateToken", `{"user":"bot","tenant":"mine","role":"admin"}`)
	grandchild := b.call(http.StatusOK, child, "IdentityService/CreateToken", `{"user":"bot2","role":"admin"}`)
	b.user("uma", roles{"mine": ci.RoleMember})
	for _, token := range []string{session, full, child, grandchild} {
		b.call(http.StatusOK, token, "TenantService/GetQuota", `{"tenant":"mine"}`)
		b.call(http.StatusForbidden, token, members, `{"tenant":"mine","user":"uma","role":"admin"}`)
	}
	b.call(http.StatusOK, "secret-ada", "UserService/RemoveUser", `{"user":"uma"}`)
	b.call(http.StatusOK, "secret-ada", "UserService/ReinstateUser", `{"user":"uma"}`)
	for _, token := range []string{session, full, child, grandchild} {
		b.call(http.StatusUnauthorized, token, "SessionService/GetCurrentUser", `{}`)
	}
}

func TestOnlySessionsAndPersonalTokensAuthenticate(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.do(&state.CreateSignInLink{Link: ci.Session{ID: "l", Hash: id.Hash("link"), User: "root"}, TTL: time.Hour, ClusterAdmin: true})
	b.do(&state.CreateSession{Session: ci.Session{ID: "a", Hash: approvalHash("CODE"), Kind: ci.SessionApproval, User: "root"}, TTL: time.Hour})
	b.call(http.StatusUnauthorized, "link", "SessionService/GetCurrentUser", `{}`)
	b.call(http.StatusUnauthorized, "login CODE", "SessionService/GetCurrentUser", `{}`)
}

func TestStreamsEndWithAccess(t *testing.T) {
	t.Parallel()
	for want, op := range map[connect.Code]state.Op{
		connect.CodeUnauthenticated: &state.RemoveUser{User: "uma"},
		connect.CodeUnavailable:     &state.SetRoleBinding{Binding: ci.RoleBinding{Tenant: "shop", User: "uma"}},
	} {
		b, _ := seedShop(t)
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		ctx, info := connect.NewClientContext(ctx)
		info.RequestHeader().Set("Authorization", "Bearer "+b.user("uma", roles{"mine": ci.RoleViewer, "shop": ci.RoleViewer}))
		stream, err := slipwayv1connect.NewEventServiceClient(b.client, b.url).WatchEvents(ctx, &pb.WatchEventsRequest{})
		if err != nil || !stream.Receive() {
			t.Fatal(err, stream.Err())
		}
		b.do(op) // it causes no event, so the stream is idle
		if stream.Receive() || connect.CodeOf(stream.Err()) != want {
			t.Errorf("after %s: %v, %v", op.Name(), stream.Msg(), stream.Err())
		}
		_ = stream.Close()
		cancel()
	}
}

type anyJoins struct{}

func (anyJoins) Pin() string                               { return strings.Repeat("a", 64) }
func (anyJoins) NodePorts() []string                       { return nil }
func (anyJoins) InstallScript() (url, sum string, _ error) { return "", "", nil }

func TestOwnAgents(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	b.api.cfg.Joins = anyJoins{}
	const create = "IdentityService/CreateJoinToken"
	uma, vic := b.user("uma", roles{"shop": ci.RoleAdmin}), b.user("vic", nil)
	b.call(http.StatusOK, "secret-ada", "TenantService/SetTenantTemplate", `{"template":{"groups":["dev"]}}`)
	b.call(http.StatusOK, uma, "TenantService/CreateOwnTenant", `{"name":"one"}`)
	b.call(http.StatusOK, vic, "TenantService/CreateOwnTenant", `{"name":"two"}`)
	b.call(http.StatusForbidden, uma, create, `{"pool":"one"}`)
	b.call(http.StatusOK, "secret-ada", "TenantService/SetTenantTemplate", `{"template":{"groups":["dev"],"own_agents":true}}`)
	b.call(http.StatusOK, uma, create, `{"pool":"one","note":"of uma"}`)
	b.call(http.StatusOK, vic, create, `{}`)
	// An agent of shop-hosts would get the bucket's keys, so being shop's admin is not enough.
	for _, body := range []string{`{}`, `{"pool":"default"}`, `{"pool":"two"}`, `{"pool":"shop-hosts"}`, `{"role":"coordinator"}`, `{"role":"coordinator","pool":"one"}`} {
		b.call(http.StatusForbidden, uma, create, body)
	}
	if _, got := b.post("/slipway.v1.IdentityService/ListJoinTokens", vic, `{}`); strings.Count(got, `"pool"`) != 1 || !strings.Contains(got, `"two"`) {
		t.Errorf("vic's join tokens: %s", got)
	}
	for _, token := range b.store.View().JoinTokens() {
		if token.Pool == "one" {
			b.do(&state.AdmitNode{Node: ci.Node{ID: "n2", Role: ci.NodeAgent, Key: "k"}, Hash: token.Hash})
			b.call(http.StatusNotFound, vic, "IdentityService/RevokeJoinToken", `{"join_token":"`+string(token.ID)+`"}`)
			b.call(http.StatusOK, uma, "IdentityService/RevokeJoinToken", `{"join_token":"`+string(token.ID)+`"}`)
		}
	}
	b.do(&state.RegisterAgent{Agent: ci.Agent{ID: "n3", Name: "shared"}})
	b.call(http.StatusForbidden, vic, "IdentityService/RemoveAgent", `{"agent":"shared"}`)
	b.call(http.StatusNotFound, vic, "IdentityService/RemoveAgent", `{"agent":"n2"}`)
	b.call(http.StatusOK, uma, "IdentityService/RemoveAgent", `{"agent":"n2"}`)
}

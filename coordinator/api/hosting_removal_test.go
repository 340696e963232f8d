package api

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// wantPlan checks that a plan has each row, given as "EFFECT KIND NAME", and none of those that start with "!".
func (b *fixture) wantPlan(method, body string, rows ...string) {
	b.t.Helper()
	var got []string
	for _, d := range ask(b, "RemovalService/"+method, body, &pb.RemovalPlan{}).GetDependents() {
		got = append(got, d.GetEffect()+" "+d.GetKind()+" "+d.GetName())
	}
	for _, row := range rows {
		text, absent := strings.CutPrefix(row, "!")
		if slices.Contains(got, text) == absent {
			b.t.Errorf("%s %s: want %q in %q", method, body, row, got)
		}
	}
}

// finishRemovals does what the planner does once the instances have stopped.
func (b *fixture) finishRemovals() {
	for _, s := range b.store.View().Services() {
		if s.Removing {
			b.do(&state.ReconcileService{Key: s.Key, Version: s.Version, Delete: true})
		}
	}
}

func TestRetireService(t *testing.T) {
	t.Parallel()
	const retire, api = "RemovalService/RetireService", `{"service":"shop-api"}`
	b, _ := seedShop(t)
	b.as("cy", ci.RoleAdmin, "shop")
	b.serve("shop", "orders", service.Config{Peers: []service.Peer{{Name: "shop-api"}}})
	b.serve("mine", "refused", service.Config{Peers: []service.Peer{{Name: "shop-api", Tenant: "shop"}}})
	b.wantPlan("GetServiceRemovalPlan", api, "breaks caller beta/orders", "!breaks caller beta/refused",
		"ends deployment beta/shop-api", "ends promotion p-shop", "stays volume beta/shop-api/data")

	b.callImages(retire, "secret-sue", api, 403, "this needs the role admin")
	b.callImages(retire, "secret-cy", `{}`, 400, "name the service")
	b.callImages(retire, "secret-cy", api, 400, "it is a peer of beta/orders")
	for range 2 {
		b.callImages(retire, "secret-cy", `{"service":"shop-api","force":true,"reason":"replaced"}`, 200, "")
	}
	b.finishRemovals()
	key := service.Key{Environment: "beta", Service: "shop-api"}
	if v := b.store.View(); v.Service(key) != nil || v.HasOpenPromotion(key) || v.Volume(key, "data") == nil {
		t.Error("the service or its promotion remains, or its volume is gone")
	}
	audited := ask(b, "AdminService/ListAudit", `{"action":"service.retire"}`, &pb.ListAuditResponse{}).GetEntries()
	if len(audited) != 1 || audited[0].GetReason() != "replaced" {
		t.Errorf("the audit log has %v", audited)
	}
	b.callImages("RemovalService/ListRetiredServices", "secret-cy", `{}`, 200, `"retired_by":"token:cy"`)
	b.callImages("RemovalService/ListRetiredServices", "secret-mia", `{}`, 200, `{}`)

	start := &state.StartDeployment{ID: "again", Key: key, Kind: service.KindDeploy, Release: "rel"}
	release := &state.CreateRelease{Claim: true, Release: service.Release{ID: "new", Tenant: "shop", Image: "api:2", File: service.File{Service: "shop-api"}}}
	for _, op := range []state.Op{start, release} {
		_, err := b.log.Propose(t.Context(), state.Command{Actor: ci.System, Op: op})
		wantErr(t, op.Name(), err, ci.Conflict, "was retired by cy")
	}
	b.callImages("RemovalService/ReinstateService", "secret-cy", api, 200, "")
	b.do(start)
}

func TestRemoveUserWithDependents(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	session := b.user("lee", roles{"shop": ci.RoleAdmin, "mine": ci.RoleAdmin})
	b.user("kim", roles{"mine": ci.RoleAdmin})
	created := b.call(200, session, "IdentityService/CreateToken", `{"user":"deployer","tenant":"shop"}`)
	named := b.call(200, "secret-ada", "IdentityService/CreateToken", `{"user":"lee","tenant":"shop","role":"admin"}`)
	derived := b.call(200, named, "IdentityService/CreateToken", `{"user":"bot"}`)
	b.as("lee", ci.RoleAdmin, "") // created by the system, like a cluster's initial token
	row := func(effect, secret string) string {
		return fmt.Sprint(effect, " token ", b.store.View().TokenByHash(auth.Hash(secret)).ID)
	}
	b.wantPlan("GetUserRemovalPlan", `{"user":"lee"}`, "breaks tenant shop", "!breaks tenant mine", row("ends", created), row("stays", named))
	b.wantPlan("GetUserRemovalPlan", `{"user":"lee","revoke_named_tokens":true}`, row("ends", named), row("stays", derived), row("stays", "secret-lee"))

	b.call(200, "secret-ada", "UserService/RemoveUser", `{"user":"lee"}`)
	for secret, status := range map[string]int{session: 401, created: 401, named: 200} {
		b.call(status, secret, "AdminService/GetInfo", `{}`)
	}
	b.call(200, "secret-ada", "UserService/RemoveUser", `{"user":"lee","revoke_named_tokens":true}`)
	for secret, status := range map[string]int{named: 401, derived: 200, "secret-lee": 200} {
		b.call(status, secret, "AdminService/GetInfo", `{}`)
	}
}

func TestInvitationOfARemovedUserNeverReturns(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	sessions := []string{b.user("lee", roles{"shop": ci.RoleAdmin}), b.user("kim", roles{"shop": ci.RoleAdmin}), b.user("max", roles{"shop": ci.RoleAdmin})}
	for _, session := range sessions {
		b.call(200, session, "InvitationService/CreateInvitation", `{"tenant":"shop","role":"admin"}`)
	}
	b.call(200, "secret-ada", "UserService/RemoveUser", `{"user":"lee"}`)
	b.do(&state.RemoveUser{User: "kim"}) // as an earlier version did
	b.call(200, "secret-ada", "UserService/ReinstateUser", `{"user":"kim"}`)
	var owners []string
	for _, i := range state.InvitationsOf(b.store.View()).In("shop", time.Time{}) {
		owners = append(owners, i.Owner)
	}
	if slices.Contains(owners, "lee") || slices.Contains(owners, "kim") || !slices.Contains(owners, "max") {
		t.Errorf("the remaining invitations are those of %q", owners)
	}
}

func TestDeleteTenant(t *testing.T) {
	t.Parallel()
	const remove, shop = "RemovalService/DeleteTenant", `{"tenant":"shop","confirm":"shop"}`
	b, fill := seedShop(t)
	run := fill.Replace("RUN")
	member := b.user("lee", roles{"shop": ci.RoleAdmin, "mine": ci.RoleViewer})
	b.do(&state.SetVariable{Tenant: "shop", Key: "region", Value: "eu"})
	b.do(&state.SetVariable{Tenant: "mine", Key: "region", Value: "us"})
	b.wantPlan("GetTenantRemovalPlan", `{"tenant":"shop"}`, "blocks service beta/shop-api", "blocks volume beta/shop-api/data", "blocks run "+run,
		"blocks promotion p-shop", "blocks agent n1", "ends token tok1", "ends variable REGION", "ends pool shop-hosts")
	b.refuses(remove, `{"tenant":"default","confirm":"default"}`, "requests that name no tenant")
	b.refuses(remove, `{"tenant":"shop"}`, "confirm it with shop")

	b.refuses(remove, shop, "service beta/shop-api")
	b.call(200, "secret-ada", "RemovalService/RetireService", `{"service":"shop-api"}`)
	b.finishRemovals()
	b.endStep(ci.RunID(run), "build", ci.StepFailed)
	b.endStep(ci.RunID(run), "test", ci.StepNotRun)
	b.do(&state.SetRun{Run: ci.RunID(run), State: ci.RunFailed})
	b.do(&state.RemoveNode{ID: "n1", Role: ci.NodeAgent})
	b.refuses(remove, shop, "because of volume beta/shop-api/data;")
	b.do(&state.DeleteVolume{Key: service.Key{Environment: "beta", Service: "shop-api"}, Volume: "data"})
	var snapshot bytes.Buffer
	if err := b.store.Snapshot().Persist(&snapshot); err != nil {
		t.Fatal(err)
	}
	for range 2 {
		b.call(200, "secret-ada", remove, shop)
	}

	v := b.store.View()
	if v.Tenant("shop") != nil || v.Repo("r1") != nil || v.Pool("shop-hosts") != nil || len(state.VariablesOf(v).List("shop")) > 0 {
		t.Error("the tenant, its link, its pool or its variable remains")
	}
	b.call(401, "secret-sue", "AdminService/GetInfo", `{}`)
	b.call(404, member, "RunService/GetRun", fill.Replace(`{"run":"RUN"}`))
	b.callImages("VariableService/ListVariables", member, `{"tenant":"mine"}`, 200, `"value":"us"`)
	b.callImages("AdminService/ListAudit", "secret-ada", `{"tenant":"shop"}`, 200, "tenant.delete")
	b.refuses("IdentityService/CreateTenant", `{"id":"shop"}`, "cannot be used again")
	b.refuses("RunService/RetryRun", fill.Replace(`{"run":"RUN"}`), "was deleted")
	b.serve("mine", "shop-api", service.Config{})
	if n := len(b.store.View().Releases("shop-api")); n != 1 {
		t.Errorf("the next owner of the service's name has %d releases, want 1", n)
	}

	restored, _, err := b.store.View().Rebase(&snapshot, ci.System, b.store.View().Stamp())
	if err != nil {
		t.Fatal(err)
	}
	snapshot.Reset()
	store := state.New()
	if restored.Persist(&snapshot) != nil || store.Restore(&snapshot) != nil {
		t.Fatal("cannot restore the snapshot")
	}
	if v := store.View(); v.Tenant("shop") == nil || state.TenantDeleted(v, "shop") || v.Token("tok1") != nil {
		t.Error("a restore must bring the tenant back, without its tokens")
	}
}

func TestListTokensOfATenant(t *testing.T) {
	t.Parallel()
	b, _ := seedShop(t)
	tokens := ask(b, "IdentityService/ListTokens", `{"tenant":"mine"}`, &pb.ListTokensResponse{}).GetTokens()
	if len(tokens) != 1 || tokens[0].GetUser() != "mia" {
		t.Errorf("got %v, want the token of mia", tokens)
	}
}

package state

import (
	"bytes"
	"fmt"
	"math/rand"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// signInOps holds every op of sign-in and self-service, with every field set.
func signInOps() []Op {
	quota := ci.Quota{Running: 1, MilliCPU: 2, Memory: 3}
	account := ci.ForgeAccount{URL: "https://forge.example", ID: "1", Login: "ann"}
	return []Op{
		&SetProvider{Provider: ci.Provider{
			Name: "sso", Kind: ci.ProviderOIDC, DisplayName: "SSO", URL: "https://sso.example", ClientID: "c",
			ClientSecret: ci.Sealed{Key: "dk", Data: []byte("d")}, Scopes: []string{"openid"}, GroupsClaim: "groups", AllowedGroups: []string{"sso:dev"}, Forge: true,
		}},
		&SignIn{User: ci.User{
			Name: "ann", Provider: "sso", Issuer: "https://sso.example", Subject: "1", DisplayName: "Ann", Email: "ann@example.com",
			Groups: []string{"sso:dev"}, Accounts: []ci.ForgeAccount{account},
		}, Session: &ci.Session{ID: "s1", Hash: "sh1"}, TTL: time.Hour},
		&LinkAccount{User: "ann", Account: account},
		&CreateSession{Session: ci.Session{ID: "s2", Hash: "sh2", Kind: ci.SessionPersonal, User: "ann", Name: "n", Tenant: "shop", Role: ci.RoleViewer}, TTL: time.Hour},
		&EndSession{Hash: "sh2"},
		&CreateSignInLink{Link: ci.Session{ID: "s3", Hash: "sh3", User: "admin"}, TTL: time.Hour, ClusterAdmin: true},
		&ExchangeSession{From: "sh3", Session: ci.Session{ID: "s4", Hash: "sh4", Kind: ci.SessionBrowser}, TTL: time.Hour},
		&SetTenantTemplate{Template: ci.TenantTemplate{Groups: []string{"sso:dev"}, Quota: quota, MaxQueued: 4, TenantsPerUser: 5, OwnAgents: true}},
		&CreateOwnTenant{Tenant: "own", User: "ann"},
		&SetLimits{Tenant: "own", Quota: quota, MaxQueued: 6},
		&SetRoleBinding{Binding: ci.RoleBinding{Tenant: "own", Group: "sso:dev", Role: ci.RoleMember}, KeepAdmin: true},
		&CreateToken{Token: ci.Token{ID: "owned", Hash: "hash3", User: "deploy", Role: ci.RoleMember, Tenant: "own", Owner: "ann"}},
		&RemoveUser{User: "ann", Note: "n"},
		&ReinstateUser{User: "ann"},
		&RemoveProvider{Provider: "sso"},
	}
}

const issuer = "https://sso.example"

func signInWorld(t *testing.T) *world {
	t.Helper()
	w := newWorld(t)
	w.must(&SetProvider{Provider: ci.Provider{Name: "sso", URL: issuer}})
	w.must(&CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	return w
}

// signIn returns a sign-in whose session has the hash "session-N".
func (w *world) signIn(subject, name string, groups ...string) *SignIn {
	w.n++
	return &SignIn{
		User:    ci.User{Name: name, Provider: "sso", Issuer: issuer, Subject: subject, Groups: groups},
		Session: &ci.Session{ID: "s", Hash: fmt.Sprint("session-", w.n)}, TTL: time.Hour,
	}
}

func (w *world) roleOf(name string, tenant ci.TenantID) ci.Role {
	rights, _ := w.s.View().Rights(name, w.stamp().Wall)
	return rights.In(tenant)
}

func bind(tenant ci.TenantID, name string, role ci.Role) *SetRoleBinding {
	return &SetRoleBinding{Binding: ci.RoleBinding{Tenant: tenant, User: name, Role: role}, KeepAdmin: true}
}

func TestUserIsIssuerAndSubject(t *testing.T) {
	t.Parallel()
	w := signInWorld(t)
	w.must(w.signIn("1", "ann"))
	w.must(bind("shop", "ann", ci.RoleAdmin))
	w.must(w.signIn("1", "renamed"))
	w.must(w.signIn("2", "ann"))
	if v := w.s.View(); v.UserBySubject(issuer, "1").Name != "ann" || v.UserBySubject(issuer, "2").Name != "ann-2" || w.roleOf("ann-2", "shop") != "" {
		t.Errorf("a login name passed from one subject to another: %+v", v.Users())
	}
	w.fails(&CreateSignInLink{Link: ci.Session{ID: "l", Hash: "link", User: "ann"}, TTL: time.Hour}, ci.Conflict)
	account := ci.ForgeAccount{URL: "https://forge.example", ID: "7"}
	w.must(&LinkAccount{User: "ann", Account: account})
	w.fails(&LinkAccount{User: "ann-2", Account: account}, ci.Conflict)
}

func TestGroupsCountUntilTheyAreStale(t *testing.T) {
	t.Parallel()
	w := signInWorld(t)
	w.must(w.signIn("1", "ann", "sso:dev"))
	w.must(bind("shop", "ann", ci.RoleViewer))
	w.must(&SetRoleBinding{Binding: ci.RoleBinding{Tenant: "shop", Group: "sso:dev", Role: ci.RoleMember}})
	if w.roleOf("ann", "shop") != ci.RoleMember || w.roleOf("ann", "default") != "" || w.roleOf("ann", "") != "" {
		t.Error("the role is not the highest of the tenant's bindings")
	}
	w.now += ci.GroupsLifetime + time.Hour
	w.must(&Tick{})
	if got := w.roleOf("ann", "shop"); got != ci.RoleViewer || w.s.View().t.sessions.len() != 0 {
		t.Errorf("a month later: role %q, %d sessions", got, w.s.View().t.sessions.len())
	}
	w.must(&SetProvider{Provider: ci.Provider{Name: "sso", URL: issuer, AllowedGroups: []string{"sso:dev"}}})
	if w.roleOf("ann", "shop") != "" {
		t.Error("a stale group admits the user")
	}
}

func TestLastAdminStays(t *testing.T) {
	t.Parallel()
	w := signInWorld(t)
	w.must(w.signIn("1", "ann"))
	w.must(w.signIn("2", "bob"))
	w.must(bind("shop", "ann", ci.RoleAdmin))
	w.fails(bind("shop", "ann", ""), ci.Conflict)
	w.fails(bind("shop", "ann", ci.RoleMember), ci.Conflict)
	w.fails(bind("shop", "cat", ci.RoleAdmin), ci.NotFound)
	w.must(bind("shop", "bob", ci.RoleAdmin))
	w.must(bind("shop", "ann", ""))
}

func TestLinkWorksOnce(t *testing.T) {
	t.Parallel()
	w := signInWorld(t)
	w.must(&CreateSignInLink{Link: ci.Session{ID: "l", Hash: "link", User: "admin"}, TTL: time.Hour})
	exchange := func(from, to string, kind ci.SessionKind) *ExchangeSession {
		return &ExchangeSession{From: from, Session: ci.Session{ID: "s", Hash: to, Kind: kind}, TTL: time.Hour}
	}
	w.fails(exchange("link", "a", ci.SessionPersonal), ci.NotFound)
	w.must(exchange("link", "a", ci.SessionBrowser))
	w.fails(exchange("link", "b", ci.SessionBrowser), ci.NotFound)
	w.fails(exchange("a", "b", ci.SessionBrowser), ci.NotFound)
}

func TestCreateOwnTenant(t *testing.T) {
	t.Parallel()
	w := signInWorld(t)
	w.must(w.signIn("1", "ann", "sso:dev"))
	w.must(w.signIn("2", "bob", "other:dev"))
	w.fails(&CreateOwnTenant{Tenant: "a", User: "ann"}, ci.Forbidden)
	quota := ci.Quota{Running: 2}
	w.must(&SetTenantTemplate{Template: ci.TenantTemplate{Groups: []string{"sso:dev"}, Quota: quota, TenantsPerUser: 1}})
	w.must(&CreatePool{Pool: ci.Pool{Name: "gpu", Shared: true}})
	w.fails(&CreateOwnTenant{Tenant: "a", User: "bob"}, ci.Forbidden)
	w.fails(&CreateOwnTenant{Tenant: "shop", User: "ann"}, ci.Conflict)
	w.fails(&CreateOwnTenant{Tenant: "gpu", User: "ann"}, ci.Conflict)
	w.must(&CreateOwnTenant{Tenant: "a", User: "ann"})
	w.must(&CreateOwnTenant{Tenant: "a", User: "ann"})
	w.fails(&CreateOwnTenant{Tenant: "b", User: "ann"}, ci.Forbidden)
	v := w.s.View()
	if a := v.Tenant("a"); a.Granted(ci.GrantHostAccess) || a.Quota != quota || !v.Pool("a").Isolated || w.roleOf("ann", "a") != ci.RoleAdmin {
		t.Errorf("tenant %+v, pool %+v", a, v.Pool("a"))
	}

	// The tenant's agent cannot block the name of a shared one, and joins only
	// while the creator of its token is an admin.
	w.must(&CreateJoinToken{Token: ci.JoinToken{ID: "j", Hash: "jh", Role: ci.NodeAgent, Uses: 2, Pool: "a", Owner: "ann"}, TTL: time.Hour})
	w.must(&AdmitNode{Node: ci.Node{ID: "own", Role: ci.NodeAgent, Key: "k"}, Hash: "jh"})
	w.must(&RegisterAgent{Agent: ci.Agent{ID: "own", Name: "builder", Instance: "1"}})
	w.must(&RegisterAgent{Agent: ci.Agent{ID: "shared", Name: "builder", Instance: "2"}})
	w.must(&SetRoleBinding{Binding: ci.RoleBinding{Tenant: "a", User: "ann", Role: ci.RoleMember}})
	w.fails(&AdmitNode{Node: ci.Node{ID: "late", Role: ci.NodeAgent, Key: "k2"}, Hash: "jh"}, ci.Forbidden)
}

func rebase(t *testing.T, now *View, snapshot *bytes.Buffer) *View {
	t.Helper()
	snap, _, err := now.Rebase(snapshot, user, now.Stamp())
	if err != nil {
		t.Fatal(err)
	}
	var b bytes.Buffer
	after := New()
	if err := snap.Persist(&b); err != nil {
		t.Fatal(err)
	}
	if err := after.Restore(&b); err != nil {
		t.Fatal(err)
	}
	return after.View()
}

// Whatever has happened since a snapshot, restoring it gives no user a role,
// session or token that the user does not have now. A removed user has none at all.
func TestRestoreNeverWidensAccess(t *testing.T) {
	t.Parallel()
	for seed := range int64(20) {
		w, random := signInWorld(t), rand.New(rand.NewSource(seed))
		w.must(&SetTenantTemplate{Template: ci.TenantTemplate{Groups: []string{"sso:dev"}}})
		var snapshot *bytes.Buffer
		for i := range 80 {
			if i == 40 {
				snapshot = saved(t, w.s)
			}
			name, unique := []string{"ann", "bob", "cat"}[random.Intn(3)], fmt.Sprint("x", i)
			tenant := []ci.TenantID{"", "shop", "own"}[random.Intn(3)]
			ops := []Op{
				w.signIn(name, name), w.signIn(name, name, "sso:dev"), &RemoveUser{User: name}, &ReinstateUser{User: name}, &ReinstateUser{User: name},
				bind(tenant, name, ci.RoleMember), bind(tenant, name, ""), &CreateOwnTenant{Tenant: "own", User: name},
				&EndSession{Hash: fmt.Sprint("session-", random.Intn(w.n))},
				&CreateToken{Token: ci.Token{ID: ci.TokenID(unique), Hash: unique, Owner: name}},
				&CreateJoinToken{Token: ci.JoinToken{ID: ci.TokenID(unique), Hash: unique, Role: ci.NodeAgent, Uses: 1, Owner: name}, TTL: time.Hour},
			}
			if err := w.try(ops[random.Intn(len(ops))]); err != nil && ci.KindOf(err) == ci.Internal {
				t.Fatalf("seed %d: %v", seed, err)
			}
		}
		now := w.s.View()
		after := rebase(t, now, snapshot)
		for _, u := range after.Users() {
			before, was := now.Rights(u.Name, w.stamp().Wall)
			rights, active := after.Rights(u.Name, w.stamp().Wall)
			sessions := after.Sessions(u.Name, "")
			if active != was || !before.Covers(rights) || len(sessions) != len(now.Sessions(u.Name, "")) || !active && len(sessions) > 0 {
				t.Errorf("seed %d: user %s had %+v (%t), and has %+v (%t) with %d sessions", seed, u.Name, before, was, rights, active, len(sessions))
			}
		}
		for _, token := range after.Tokens() {
			if now.Token(token.ID) == nil || now.User(token.Owner).Removed != nil {
				t.Errorf("seed %d: token %s of %s is back", seed, token.ID, token.Owner)
			}
		}
		for _, token := range after.JoinTokens() {
			if now.JoinToken(token.ID) == nil || now.User(token.Owner).Removed != nil {
				t.Errorf("seed %d: join token %s of %s is back", seed, token.ID, token.Owner)
			}
		}
		if after.Tenant("own") == nil && len(after.RoleBindings("own")) > 0 {
			t.Errorf("seed %d: bindings outlive their tenant", seed)
		}
	}
}

func TestRecoveryKeepsUsersButNoCredentials(t *testing.T) {
	t.Parallel()
	lost := signInWorld(t)
	lost.must(lost.signIn("1", "ann"))
	lost.must(bind("shop", "ann", ci.RoleAdmin))
	lost.must(&CreateToken{Token: ci.Token{ID: "t", Hash: "h", Owner: "ann"}})
	v := rebase(t, newWorld(t).s.View(), saved(t, lost.s))
	if rights, _ := v.Rights("ann", lost.stamp().Wall); rights.In("shop") != ci.RoleAdmin || len(v.Sessions("ann", "")) > 0 || v.Token("t") != nil {
		t.Errorf("rights %+v, sessions %v, token %v", rights, v.Sessions("ann", ""), v.Token("t"))
	}
}

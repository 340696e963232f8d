package state

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

var (
	dbSecret   = ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "db"}
	signingKey = ci.SecretID{Kind: ci.SecretSigningKey, Name: "id-tokens"}
)

func sealed(value string) ci.Sealed { return ci.Sealed{Key: "dk", Data: []byte(value)} }

// secretForSteps returns the value that an attempt would receive now, or "".
func secretForSteps(v *View, id ci.SecretID) string {
	s := v.SecretAt(id, v.Stamp().Cluster)
	if s == nil {
		return ""
	}
	return string(s.Value.Data)
}

// accessWorld has one of each thing that can be revoked.
func accessWorld(t *testing.T) *world {
	w := hostingWorld(t)
	for _, op := range []Op{
		&RaiseLevel{Level: Level},
		&CreateToken{Token: ci.Token{ID: "admin", Hash: "admin", Role: ci.RoleAdmin}},
		&SetGrant{Tenant: "shop", Grant: ci.GrantDockerRaw, Held: true},
		&SetSecret{ID: dbSecret, Value: sealed("old")},
		&SetSecret{ID: signingKey, Value: sealed("old")},
		&SetProvider{Provider: ci.Provider{Name: "sso", URL: issuer}},
		&PutForge{Forge: ci.Forge{Name: "hub", WebhookSecret: sealed("old")}},
		&LinkRepo{Repo: ci.Repo{ID: "api", Tenant: "shop", Forge: "hub", Name: "api", Protected: []string{"refs/heads/*"}}},
		&SetBadge{Repo: "api", File: "ci.yaml", ID: "public"},
		&ReserveDomain{Domain: "shop.example", Tenant: "shop"},
		releaseOf("faulty", "shop", "api", service.Config{}),
	} {
		w.must(op)
	}
	return w
}

func TestRestoreKeepsRevocations(t *testing.T) {
	t.Parallel()
	rotate := &SetSecret{ID: dbSecret, Value: sealed("new")}
	override := ci.SecretID{Tenant: "shop", Kind: ci.EnvironmentSecret("beta"), Name: "db"}
	for name, c := range map[string]struct {
		since []Op
		holds func(v *View) bool
	}{
		"revoked token": {
			[]Op{&RevokeToken{ID: "admin"}},
			func(v *View) bool { return v.TokenByHash("admin") == nil },
		},
		"token that replaced another": {
			[]Op{&CreateToken{Token: ci.Token{ID: "next", Hash: "next", Role: ci.RoleAdmin}, TTL: time.Hour}, &RevokeToken{ID: "admin"}},
			func(v *View) bool {
				next := v.TokenByHash("next")
				return next != nil && next.Expires.Sub(v.Stamp().Cluster) == time.Hour-time.Second
			},
		},
		"token of a tenant that the restore drops": {
			[]Op{&CreateTenant{Tenant: ci.Tenant{ID: "young"}}, &CreateToken{Token: ci.Token{ID: "young", Hash: "young", Tenant: "young"}}},
			func(v *View) bool { return v.Token("young") == nil },
		},
		"host access": {
			[]Op{&SetGrant{Tenant: "shop", Grant: ci.GrantHostAccess}},
			func(v *View) bool { return v.Tenant("shop").Restricted && v.Tenant("shop").Granted(ci.GrantDockerRaw) },
		},
		"docker_raw": {
			[]Op{&SetGrant{Tenant: "shop", Grant: ci.GrantDockerRaw}},
			func(v *View) bool {
				return !v.Tenant("shop").Restricted && !v.Tenant("shop").Granted(ci.GrantDockerRaw)
			},
		},
		"grants of a deleted tenant": {
			[]Op{&DeleteTenant{Tenant: "bank"}},
			func(v *View) bool { return v.Tenant("bank").Restricted },
		},
		"rotated secret": {
			[]Op{rotate},
			func(v *View) bool {
				return secretForSteps(v, dbSecret) == "new" && !v.SecretVersions(dbSecret)[0].Revoked
			},
		},
		"revoked and pruned version": {
			[]Op{rotate, &RevokeSecret{ID: dbSecret, Version: 2}, &PruneSecrets{}},
			func(v *View) bool {
				return secretForSteps(v, dbSecret) == "new" && v.SecretVersions(dbSecret)[0].Revoked
			},
		},
		"revoked and removed secret": {
			[]Op{rotate, &RevokeSecret{ID: dbSecret, Version: 2}, &RemoveSecret{ID: dbSecret}},
			func(v *View) bool { return secretForSteps(v, dbSecret) == "" },
		},
		"secret that an environment's revokes": {
			[]Op{&SetSecret{ID: override, Value: sealed("own")}, &RevokeSecret{ID: override, Version: 1}},
			func(v *View) bool { return secretForSteps(v, override) == "own" && v.t.overrides.len() == 1 },
		},
		"protected secret": {
			[]Op{&SetSecret{ID: dbSecret, Value: sealed("old"), Protected: new(true)}},
			func(v *View) bool { return v.Secret(dbSecret).Protected },
		},
		"secret that was removed by mistake": {
			[]Op{&RemoveSecret{ID: dbSecret}},
			func(v *View) bool { return secretForSteps(v, dbSecret) == "old" },
		},
		"rotated signing key": {
			[]Op{&RemoveSecret{ID: signingKey}},
			func(v *View) bool { return secretForSteps(v, signingKey) == "" },
		},
		"removed provider": {
			[]Op{&RemoveProvider{Provider: "sso"}},
			func(v *View) bool { return v.t.providers.len() == 0 },
		},
		"rotated webhook secret": {
			[]Op{&PutForge{Forge: ci.Forge{Name: "hub", WebhookSecret: sealed("new")}}},
			func(v *View) bool { return string(v.Forge("hub").WebhookSecret.Data) == "new" },
		},
		"unlinked repository and removed forge": {
			[]Op{&UnlinkRepo{ID: "api"}, &RemoveForge{Forge: "hub"}},
			func(v *View) bool { return v.Repo("api") == nil && v.Forge("hub") == nil },
		},
		"fewer protected refs": {
			[]Op{&LinkRepo{Repo: ci.Repo{ID: "api", Tenant: "shop", Forge: "hub", Name: "api"}}},
			func(v *View) bool { return len(v.Repo("api").Protected) == 0 },
		},
		"disabled badge": {
			[]Op{&SetBadge{Repo: "api", File: "ci.yaml"}},
			func(v *View) bool { return v.t.badges.len() == 0 },
		},
		"policy": {
			[]Op{&ApplyPolicy{Policy: policy.Policy{Name: "gate", Tenant: "shop"}, Text: "gate"}},
			func(v *View) bool { return v.Policy("shop", "gate") != nil },
		},
		"allowed actions": {
			[]Op{&SetActionsSettings{Settings: ActionsSettings{Host: DefaultActionsHost, Allow: []string{"acme/*"}}}},
			func(v *View) bool { return slices.Equal(ActionsSettingsOf(v).Allow, []string{"acme/*"}) },
		},
		"released domain": {
			[]Op{&ReleaseDomain{Domain: "shop.example"}},
			func(v *View) bool { return len(v.ReservedDomains()) == 0 },
		},
		"removed cache": {
			[]Op{&RemoveCaches{Tenant: "shop", Key: "poisoned"}},
			func(v *View) bool { return len(CacheRemovalsOf(v, "shop")) == 1 },
		},
		"blocked release": {
			[]Op{&BlockRelease{Release: "faulty", Reason: "it leaks"}},
			func(v *View) bool { return len(v.Pipeline("api").Blocks) == 1 },
		},
		"drained agent": {
			[]Op{&DrainAgent{ID: "a1", Deadline: time.Hour}},
			func(v *View) bool {
				a := v.Agent("a1")
				return a.State == ci.AgentDraining && a.Drain.Deadline.Sub(v.Stamp().Cluster) == time.Hour
			},
		},
		"drained agent that joined since": {
			[]Op{&RegisterAgent{Agent: agentOf("late", 1)}, &DrainAgent{ID: "late"}},
			func(v *View) bool { return v.Agent("late") != nil && v.Agent("late").Drain != nil },
		},
		"removed agent": {
			[]Op{&RemoveNode{ID: "a1", Role: ci.NodeAgent}},
			func(v *View) bool {
				a := v.Agent("a1")
				return v.Removed("a1") != nil && (a == nil || a.State == ci.AgentGone)
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := accessWorld(t)
			snapshot := saved(t, w.s).Bytes()
			for _, op := range c.since {
				w.must(op)
			}
			v := w.s.View()
			for restores := range 2 {
				v = rebase(t, v, bytes.NewBuffer(snapshot))
				if !c.holds(v) {
					t.Fatalf("it does not hold after restore %d", restores+1)
				}
			}
			err := checkDerived(v)
			if err != nil {
				t.Error(err)
			}
		})
	}
}

func TestNewClusterTakesAccessFromTheSnapshot(t *testing.T) {
	t.Parallel()
	rebuilt := New()
	rebuilt.Apply(1, Entry{Commands: []Command{{Actor: ci.System, Op: &InitCluster{ID: "c1", Seed: []byte("another seed")}}}})
	v := rebase(t, rebuilt.View(), saved(t, accessWorld(t).s))
	if v.Token("admin") == nil || v.Tenant("shop").Restricted || v.Repo("api") == nil || secretForSteps(v, signingKey) != "old" {
		t.Errorf("token %v, tenant %v, link %v, signing key %v", v.Token("admin"), v.Tenant("shop"), v.Repo("api"), v.Secret(signingKey))
	}
}

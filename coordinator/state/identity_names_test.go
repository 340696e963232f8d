package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func tenancyOps() []Op {
	claim := releaseOf("claimed", "shop", "claimed", service.Config{Peers: []service.Peer{{Name: "db", Tenant: "bank"}}})
	claim.Claim = true
	return []Op{
		claim, &ReserveDomain{Domain: "shop.test", Tenant: "shop"}, &ReserveDomain{Domain: "old.test", Tenant: "shop"},
		&ReleaseDomain{Domain: "old.test"}, &RecordAccess{Action: "audit.export"},
	}
}

// tenancyWorld adds the environment prod and the tenant evil to hostingWorld.
func tenancyWorld(t *testing.T, level int) *world {
	w := hostingWorld(t)
	w.must(&CreateTenant{Tenant: ci.Tenant{ID: "evil"}})
	w.must(&PutEnvironment{Environment: service.Environment{Name: "prod", Tier: service.TierProduction}, Create: true})
	w.must(&RaiseLevel{Level: level})
	return w
}

// claim stores a release as the leader does at the cluster's level.
func (w *world) claim(tenant ci.TenantID, name string, c service.Config) (id string, err error) {
	op := releaseOf(fmt.Sprint("r", w.s.View().Index()), tenant, name, c)
	op.Claim = w.s.View().Level() >= tenancyLevel
	return op.Release.ID, w.try(op)
}

// ship deploys a service without instances, and returns why that is refused.
func (w *world) ship(tenant ci.TenantID, key string, c service.Config) error {
	k := service.ParseKey(key)
	id, err := w.claim(tenant, k.Service, c)
	if err == nil {
		err = w.try(&StartDeployment{ID: id, Key: k, Kind: service.KindDeploy, Release: id})
	}
	if err == nil {
		w.finish(k)
	}
	return err
}

func (w *world) ships(tenant ci.TenantID, key string, c service.Config) {
	w.t.Helper()
	if err := w.ship(tenant, key, c); err != nil {
		w.t.Fatalf("%s deploys %s: %v", tenant, key, err)
	}
}

func (w *world) unship(key string) {
	w.t.Helper()
	k := service.ParseKey(key)
	w.must(&RemoveService{Key: k})
	w.must(&ReconcileService{Key: k, Version: w.s.View().Service(k).Version, Delete: true})
}

// linked checks whether api's route has other as a peer, and whether it admits it.
func (w *world) linked(when string, want bool) {
	w.t.Helper()
	api, other := w.s.View().Route(apiKey), w.s.View().Route(service.ParseKey("beta/other"))
	if _, _, _, calls := api.Resolve("other"); calls != want || api.Allows(other) != want {
		w.t.Errorf("%s: api calls other: %t, admits it: %t; want %t", when, calls, api.Allows(other), want)
	}
}

func linkTo(tenant ci.TenantID) service.Config {
	p := service.Peer{Name: "other", Tenant: tenant}
	return service.Config{Peers: []service.Peer{p}, Allow: []string{p.Qualified()}}
}

func TestALaterClaimInheritsNothing(t *testing.T) {
	for _, level := range []int{3, tenancyLevel} {
		w := tenancyWorld(t, level)
		w.ships("shop", "beta/api", linkTo(""))
		w.must(&RaiseLevel{Level: tenancyLevel})
		watcher := w.s.Watch()
		watcher.Changed()
		w.ships("evil", "beta/other", service.Config{})
		if !slices.Contains(watcher.Changed().Services, apiKey) {
			t.Error("proxies are not sent the changed route")
		}
		watcher.Close()
		w.linked("after the claim", false)
		w.ships("shop", "beta/api", linkTo(""))
		w.linked("after the next deployment", false)
		for _, kind := range []service.DeploymentKind{service.KindRestart, service.KindRollback} {
			w.must(&StartDeployment{ID: string(kind), Key: apiKey, Kind: kind})
			w.finish(apiKey)
			w.linked("after a "+string(kind), false)
		}
		w.ships("shop", "beta/api", linkTo("evil"))
		w.linked("with the tenant's name", true)
	}
}

func TestABareNameBindsToItsOwner(t *testing.T) {
	for _, level := range []int{3, tenancyLevel} {
		w := tenancyWorld(t, level)
		if level == 3 { // the order did not matter
			w.ships("shop", "beta/api", linkTo(""))
			w.ships("bank", "beta/other", service.Config{})
		} else {
			w.ships("bank", "beta/other", service.Config{})
			w.ships("shop", "beta/api", linkTo(""))
		}
		w.must(&RaiseLevel{Level: tenancyLevel})
		w.linked("with the owner", true)
		w.unship("beta/other")
		w.ships("evil", "beta/other", service.Config{})
		w.linked("with the next owner", false)
		w.unship("beta/other")
		w.ships("shop", "beta/other", service.Config{})
		w.linked("with the own tenant", true)
	}
}

func TestARefusedDeploymentAttractsNoBinding(t *testing.T) {
	w := tenancyWorld(t, tenancyLevel)
	if w.ship("evil", "beta/other", service.Config{Secrets: map[string]string{"A": "missing"}}) == nil {
		t.Fatal("deployed without its secret")
	}
	w.ships("shop", "beta/api", linkTo(""))
	w.ships("evil", "beta/other", service.Config{})
	w.linked("after the claim", false)
}

func TestAQualifiedNameWaitsForItsTenant(t *testing.T) {
	w := tenancyWorld(t, tenancyLevel)
	w.ships("shop", "beta/api", linkTo("bank"))
	w.ships("evil", "beta/other", service.Config{})
	w.linked("with another tenant", false)
	w.unship("beta/other")
	w.ships("bank", "beta/other", service.Config{})
	w.linked("with the named tenant", true)
}

func TestANameIsFreedWithItsLastTrace(t *testing.T) {
	start := func(w *world) {
		w.must(&StartDeployment{ID: "d", Key: apiKey, Kind: service.KindDeploy, Release: "first"})
	}
	for name, tt := range map[string]struct {
		history func(*world)
		free    bool
	}{
		"never deployed": {func(*world) {}, true},
		"failed":         {func(w *world) { start(w); w.must(&EndDeployment{Key: apiKey, Number: 1, Phase: service.PhaseFailed}) }, true},
		"removed":        {func(w *world) { start(w); w.finish(apiKey); w.unship("beta/api") }, true},
		"rolling out":    {start, false},
		"deployed":       {func(w *world) { start(w); w.finish(apiKey) }, false},
		"blocked":        {func(w *world) { w.must(&BlockRelease{Release: "first", Reason: "bad"}) }, false},
		"promoting": {func(w *world) {
			w.must(&RequestPromotion{Request: promotion.Request{ID: "p", Key: apiKey, Release: "first", Via: promotion.ViaDeploy}})
		}, false},
		"just built": {func(w *world) {
			built := releaseOf("built", "shop", "api", service.Config{})
			built.Release.Run = "run"
			w.must(built)
		}, false},
		"linked": {func(w *world) {
			w.must(&LinkRepo{Repo: ci.Repo{ID: "link", Tenant: "shop", Name: "api", URL: "https://example.com/api", DefaultBranch: "main"}})
			w.must(&BindService{Service: "api", Repo: "link"})
		}, false},
		"volume left": {func(w *world) {
			start(w)
			volume := service.Volume{ID: "v", Key: apiKey, Name: "data", Tenant: "shop"}
			w.must(&ReconcileService{Key: apiKey, Version: w.s.View().Service(apiKey).Version, Volumes: []service.Volume{volume}})
			w.unship("beta/api")
		}, false},
	} {
		w := tenancyWorld(t, tenancyLevel)
		w.must(releaseOf("first", "shop", "api", service.Config{}))
		tt.history(w)
		_, err := w.claim("bank", "api", service.Config{})
		if (err == nil) != tt.free {
			t.Errorf("%s: another tenant's claim: %v", name, err)
		}
		if v := w.s.View(); tt.free && (len(v.Releases("api")) != 1 || v.Service(apiKey) != nil || v.ServiceOwner("api") != "bank") {
			t.Errorf("%s: the new owner inherits history", name)
		}
	}
}

func TestAbandonedNamesDoNotExhaustTheLimit(t *testing.T) {
	w := tenancyWorld(t, tenancyLevel)
	for i := range MaxServices + 1 {
		if _, err := w.claim("bank", fmt.Sprint("s", i), service.Config{}); err != nil {
			t.Fatal(err)
		}
	}
	if n := len(w.s.View().ServiceNames("bank")); n != MaxServices {
		t.Errorf("the tenant has %d names", n)
	}
}

func TestHostNamePrecedence(t *testing.T) {
	const host = "pay.example.com"
	w, c := tenancyWorld(t, tenancyLevel), service.Config{Public: true, Hosts: []string{host}}
	leadsTo := func(when string, want ...string) {
		t.Helper()
		var got []string
		for _, s := range w.s.View().Services() {
			has := slices.Contains(w.s.View().Route(s.Key).Hosts, host)
			if has {
				got = append(got, s.Key.String())
			}
			if lost := w.s.View().LostClaims(w.s.View().Deployment(s.Key, s.Current)); has == (len(lost) > 0) {
				t.Errorf("%s: %s has the name: %t, and says %q", when, s.Key, has, lost)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: the name leads to %v, want %v", when, got, want)
		}
	}
	refused := func(tenant ci.TenantID, key, want string) {
		t.Helper()
		if err := w.ship(tenant, key, c); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", key, err, want)
		}
	}
	w.ships("evil", "beta/squat", c)
	refused("bank", "beta/early", "used by another service")
	watcher := w.s.Watch()
	defer watcher.Close()
	watcher.Changed()
	w.ships("bank", "prod/pay", c)
	if !slices.Contains(watcher.Changed().Services, service.ParseKey("beta/squat")) {
		t.Error("proxies are not sent the displaced route")
	}
	w.ships("evil", "beta/squat", c)
	leadsTo("after a claim in production", "prod/pay")
	refused("evil", "prod/squat", "used by another service")

	w.must(&ReserveDomain{Domain: "Example.com.", Tenant: "shop"})
	leadsTo("after a reservation")
	refused("bank", "prod/second", "reserved for another tenant")
	w.ships("shop", "beta/api", c)
	leadsTo("after its tenant's claim", "beta/api")
	w.must(&ReserveDomain{Domain: host, Tenant: "evil"})
	leadsTo("after a more specific reservation", "beta/squat")
	w.must(&ReleaseDomain{Domain: host})
	w.must(&ReleaseDomain{Domain: "example.com"})
	leadsTo("without reservations", "prod/pay")
	w.unship("prod/pay")
	leadsTo("without the production service", "beta/squat")
	w.must(&PutEnvironment{Environment: service.Environment{Name: "live", Domain: "example.com"}, Create: true})
	leadsTo("below an environment's domain")
}

func TestReserveDomainChecksItsInput(t *testing.T) {
	w := tenancyWorld(t, tenancyLevel)
	w.must(&ReserveDomain{Domain: "example.com", Tenant: "shop"})
	w.must(&ReserveDomain{Domain: "example.com", Tenant: "shop"})
	w.fails(&ReserveDomain{Domain: "example.com", Tenant: "bank"}, ci.Conflict)
	w.fails(&ReserveDomain{Domain: "*.example.org", Tenant: "bank"}, ci.Invalid)
	w.fails(&ReserveDomain{Domain: "example.org", Tenant: "none"}, ci.NotFound)
	w.fails(&ReleaseDomain{Domain: "example.org"}, ci.NotFound)
}

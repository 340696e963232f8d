package backups

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestRolloutWaitsForItsDatabase(t *testing.T) {
	inWorld(t, func(w *world) {
		op := w.request(shop, "resources: { db: { type: postgres, image: slow } }")
		w.must(op)
		w.pass(5 * time.Minute) // longer than the application's own deadline
		if s := w.view().Service(shop); s.Target == 0 || len(s.Instances) > 0 || s.Waiting != "resource db is starting" {
			w.t.Errorf("before the database is healthy, the service is %+v", s)
		}
		w.pass(6 * time.Minute)
		if d := w.view().DeploymentByID(shop, op.ID); d.Phase != service.PhaseFailed || !strings.Contains(d.Reason, "resource db: ") {
			w.t.Errorf("the deployment is %s: %s", d.Phase, d.Reason)
		}
		w.deploy(shop, "resources: { db: postgres }")
	})
}

func TestOnlyItsOwnKeysRestartADatabase(t *testing.T) {
	inWorld(t, func(w *world) {
		instance := func() service.InstanceID { return w.view().Service(db.Key).Instances[0].ID }
		w.deploy(shop, "resources: { db: postgres }")
		first, password := instance(), w.data().Database(db.Key).Password.Data
		w.deploy(shop, "resources: { db: { type: postgres, backup: daily }, cache: redis }")
		w.run(&state.StartDeployment{ID: "restart", Key: shop, Kind: service.KindRestart})
		if instance() != first {
			w.t.Error("a deployment of the application restarted the database")
		}
		w.deploy(shop, "resources: { db: { type: postgres, memory: 1Gi } }")
		resized := instance()
		if resized == first || !bytes.Equal(w.data().Database(db.Key).Password.Data, password) {
			w.t.Error("a new limit must restart the database with the same password")
		}
		d := w.run(w.request(shop, "resources: { db: { type: postgres, image: broken } }"))
		if !strings.Contains(d.Reason, "no such image") {
			w.t.Errorf("with a wrong image, the deployment is %s: %s", d.Phase, d.Reason)
		}
		d = w.run(&state.StartDeployment{ID: "back", Key: shop, Kind: service.KindRollback, Restores: 1})
		if d.Phase != service.PhaseSucceeded || instance() != resized {
			w.t.Errorf("the rollback is %s, or has restarted the database", d.Phase)
		}
	})
}

func TestDataOutlivesItsResource(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, "resources: { db: postgres }")
		volume, password := w.view().Volume(db.Key, db.Name).ID, w.data().Database(db.Key).Password.Data
		w.deploy(shop, "")
		if w.view().Service(db.Key) != nil || len(w.view().Releases(db.Key.Service)) > 0 {
			w.t.Error("the companion or its releases remain")
		}
		w.refuses(w.request(shop, "resources: { db: redis }"), "holds postgres data")
		w.must(&state.RemoveService{Key: shop})
		w.settle()
		w.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "bank"}})
		if state.CheckClaim(w.view(), "bank", "shop", time.Now()) == nil {
			w.t.Error("another tenant can take the name, and with it the data")
		}
		w.deploy(shop, "resources: { db: postgres }")
		if w.view().Volume(db.Key, db.Name).ID != volume || !bytes.Equal(w.data().Database(db.Key).Password.Data, password) {
			w.t.Error("the resource has returned with another volume or password")
		}
		if names := w.view().ServiceNames("shop"); !slices.Equal(names, []string{"shop"}) {
			w.t.Errorf("the tenant has the names %v", names)
		}
	})
}

func TestDatabaseIsPrivate(t *testing.T) {
	inWorld(t, func(w *world) {
		const keys = "resources: { db: postgres }, environments: { sandbox: { from: pull_request, peers_from: beta } }"
		w.deploy(shop, keys)
		w.deploy(sandbox, keys)
		v := w.view()
		for _, key := range []service.Key{shop, sandbox} {
			if target, _, _, ok := v.Route(key).Resolve("db"); !ok || target != key.Companion("db") ||
				!v.Route(target).Allows(v.Route(key)) {
				w.t.Errorf("%s calls db as %s", key, target)
			}
		}
		sibling := &service.Route{Key: service.Key{Environment: "beta", Service: "blog"}, Tenant: "shop"}
		if route := v.Route(db.Key); route.Allows(sibling) || route.Allows(v.Route(sandbox)) || len(route.Hosts) > 0 {
			w.t.Errorf("others can reach the database: %+v", route)
		}
		w.refuses(&state.StartDeployment{ID: "d", Key: db.Key, Kind: service.KindRollback}, "change it in that service's file")

		w.must(&state.RemoveService{Key: sandbox})
		w.settle()
		if gone := sandbox.Companion("db"); w.view().Service(gone) != nil || len(w.view().VolumesOf(gone)) > 0 ||
			w.data().Database(gone) != nil {
			w.t.Error("the database outlives its sandbox")
		}
	})
}

func TestDatabaseCountsAgainstTheQuota(t *testing.T) {
	inWorld(t, func(w *world) {
		w.must(&state.SetLimits{Tenant: "shop", Quota: ci.Quota{Memory: 1 << 30}})
		w.refuses(w.request(shop, "resources: { db: { type: postgres, memory: 1Gi } }"), "would need 1280 MiB")
		w.deploy(shop, "resources: { db: postgres }")
		if used := w.view().UsageOf("shop").Memory; used != 512<<20 {
			w.t.Errorf("the service and its database hold %d MiB, want the default of 256 each", used>>20)
		}
	})
}

func TestGuardedDatabaseNeedsAFixedImage(t *testing.T) {
	inWorld(t, func(w *world) {
		file := func(image string) string {
			return "resources: { db: { type: postgres, image: '" + image + "' } }, environments: { beta: { approvals: 1 } }"
		}
		w.refuses(w.request(shop, file("acme/postgres:latest")), "an approval cannot cover a tag")
		w.deploy(shop, file("postgres:16"))
		w.deploy(shop, file("acme/postgres@sha256:"+strings.Repeat("b", 64)))
		if v := w.view(); v.WhyGuarded(v.Deployment(db.Key, v.Service(db.Key).Current)) == "" {
			w.t.Error("the database of a guarded service is not guarded")
		}
	})
}

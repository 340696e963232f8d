package backups

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/data/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

const threeVolumes = "environments: { beta: { volumes: ['a:/a', 'b:/b', 'c:/c'] } }"

func (w *world) passDays(n int) {
	for range n {
		w.pass(day)
	}
}

func TestDataIsBackedUpByDefault(t *testing.T) {
	inWorld(t, func(w *world) {
		const keys = plainDatabase + `, environments: { sandbox: { from: pull_request },
			beta: { volumes: ["files:/files", { name: cache, path: /cache, backup: none }] } }`
		w.deploy(shop, keys)
		w.deploy(sandbox, keys)
		files := service.VolumeRef{Key: shop, Name: "files"}
		w.pass(6 * time.Minute)
		if w.data().LastGood("shop", db) == nil || w.data().LastGood("shop", files) == nil || w.count("") != 2 {
			w.t.Fatalf("after six minutes, there are %d backups, want one of the database and one of the files", w.count(""))
		}
		w.passDays(10)
		kept := slices.DeleteFunc(w.backups(db, service.TransferSucceeded), (*service.Transfer).Verified)
		if taken := w.count(""); taken != 22 || len(kept) < 6 || len(kept) > service.DefaultKeptBackups {
			w.t.Errorf("after ten days, %d backups were taken, and the database has %d beside the verified ones", taken, len(kept))
		}
	})
}

// A leader that starts on the volumes of 0.8.0 finds all their backups due.
func TestHostTakesOneFirstBackupAtATime(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, threeVolumes+`, notify: { webhook: "https://hooks.example" }`)
		_ = w.leader.Stop()
		w.pass(30 * day)
		w.agentsReport("hang")
		w.elect()
		w.pass(2 * time.Hour)
		if w.count("") != 1 || slices.Contains(w.notifications(), "backup.overdue") {
			w.t.Errorf("%d backups have started, with the events %v", w.count(""), w.notifications())
		}
		w.agentsReport("")
		w.pass(time.Minute)
		for _, status := range backupstatus.Of(w.view(), shop) {
			if status.Good == nil {
				w.t.Errorf("%s has no backup", status.Volume)
			}
		}
	})
}

func TestQuotaThatPreventsADefaultBackupIsReported(t *testing.T) {
	inWorld(t, func(w *world) {
		w.must(&state.SetBackupQuota{Tenant: "shop", Bytes: 100})
		w.deploy(shop, "resources: { a: { type: redis, backup: weekly }, db: postgres }")
		w.pass(6 * time.Minute)
		if problem := backupstatus.At(w.view(), db).Problem(time.Now()); !strings.Contains(problem, "fill its quota") {
			w.t.Errorf("the problem is %q", problem)
		}
		w.must(&state.SetBackupQuota{Tenant: "shop"})
		w.pass(time.Minute)
		if status := backupstatus.At(w.view(), db); status.Good == nil || status.Problem(time.Now()) != "" {
			w.t.Errorf("with a larger quota, the status is %+v", status)
		}
	})
}

func TestDefaultBackupsNeverFillTheQuota(t *testing.T) {
	inWorld(t, func(w *world) {
		w.must(&state.SetBackupQuota{Tenant: "shop", Bytes: 800}) // eight backups
		w.deploy(shop, "resources: { a: { type: redis, backup: { keep: 2 } }, db: postgres }")
		for n := range 12 {
			w.pass(day)
			for _, status := range backupstatus.Of(w.view(), shop) {
				if time.Since(status.Good.StartedAt) > day || status.Problem(time.Now()) != "" {
					w.t.Fatalf("on day %d, %s has the problem %q", n, status.Volume, status.Problem(time.Now()))
				}
			}
		}
	})
}

func TestRollbackTurnsNoBackupOff(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, "resources: { db: { type: postgres, backup: none } }")
		w.deploy(shop, plainDatabase)
		w.run(&state.StartDeployment{ID: "back", Key: shop, Kind: service.KindRollback})
		w.pass(6 * time.Minute)
		if w.data().LastGood("shop", db) == nil {
			w.t.Error("the database has no backup")
		}
	})
}

func TestDefaultBackupsOutliveTheirEnvironmentAndLetItsTenantGo(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, plainDatabase)
		w.passDays(2)
		w.must(&state.RemoveService{Key: shop})
		w.pass(time.Minute)
		w.must(&state.DeleteVolume{Key: db.Key, Volume: db.Name})
		w.pass(time.Minute)
		w.must(&state.RemoveEnvironment{Environment: "beta"})
		w.refuses(&state.DeleteTenant{Tenant: "shop"}, "backups")
		for _, backup := range w.backups(db, service.TransferSucceeded) {
			w.must(&state.DeleteTransfer{ID: backup.ID})
		}
		w.pass(time.Minute)
		w.must(&state.DeleteTenant{Tenant: "shop"})
		if left := w.bucket.Keys(); len(left) > 0 {
			w.t.Errorf("the bucket still has %v", left)
		}
	})
}

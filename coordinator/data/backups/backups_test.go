package backups

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/data/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const hourly = `resources: { db: { type: postgres, backup: { schedule: "0 * * * *", keep: 2 } } }`

func TestScheduleAndRetention(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, hourly)
		key, _ := NewKey(w.t.Context(), w, "shop", "manual")
		w.must(&state.StartBackup{ID: "manual", Volume: db, Identity: key})
		for range 6 {
			w.pass(30 * time.Minute)
			w.elect()
		}
		w.settle()
		good := w.backups(db, service.TransferSucceeded)
		// The two newest stay, with the manual and the verified one. Each has a part and a record.
		if w.count("") != 5 || len(good) != 4 || good[2].ID != "manual" || !good[3].Verified() || len(w.bucket.Keys()) != 8 {
			w.t.Errorf("after three hours: %d backups were taken, %d kept, objects %v", w.count(""), len(good), w.bucket.Keys())
		}
		for _, job := range w.jobs {
			if job.Kind == "" && (job.Identity != "" || job.Recipient == "") {
				w.t.Error("the agent of a backup must get only the public key")
			}
		}

		_ = w.leader.Stop()
		w.pass(5 * time.Hour)
		if status := backupstatus.Of(w.view(), shop)[0]; !strings.Contains(status.Problem(time.Now()), "overdue") {
			w.t.Errorf("after an outage, the problem is %q", status.Problem(time.Now()))
		}
		w.elect()
		w.pass(time.Minute)
		if w.count("") != 6 {
			w.t.Errorf("five missed ticks caused %d backups, want one", w.count("")-5)
		}
	})
}

func TestRollbackDeletesNoBackup(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, hourly)
		w.deploy(shop, strings.Replace(hourly, "keep: 2", "keep: 4", 1))
		w.pass(5 * time.Hour)
		w.run(&state.StartDeployment{ID: "back", Key: shop, Kind: service.KindRollback})
		if n := len(w.backups(db, service.TransferSucceeded)); n != 5 || w.data().Policy(db).Keep != 4 {
			w.t.Errorf("after a rollback to keep: 2, %d backups remain, want 4 and the verified one", n)
		}
	})
}

func TestFailuresNeverDisplaceAGoodBackup(t *testing.T) {
	for _, outcome := range []string{"the dump command exited with code 1", "lie"} {
		inWorld(t, func(w *world) {
			w.deploy(shop, hourly+", notify: { webhook: \"https://hooks.example\" }")
			first := w.data().LastGood("shop", db)
			w.agentsReport(outcome)
			w.pass(4 * time.Hour)
			status := backupstatus.Of(w.view(), shop)[0]
			if status.Good != first || status.Failed == nil || !status.Overdue(time.Now()) || len(w.bucket.Keys()) != 2 {
				w.t.Errorf("%s: the status is %+v, with the objects %v", outcome, status, w.bucket.Keys())
			}
			if failed := w.backups(db, service.TransferFailed); len(failed) != keptRecords {
				w.t.Errorf("%d failures are listed", len(failed))
			}
			if got := w.notifications(); !slices.Equal(got, []string{"deployment.started", "database.deployed", "deployment.succeeded", "backup.failed", "backup.overdue"}) {
				w.t.Errorf("the notifications are %v", got)
			}
			w.refuses(&state.DeleteTransfer{ID: first.ID, Expired: true}, "the last good one")
			w.refuses(&state.StartRestore{ID: "r", Volume: db, Backup: status.Failed.ID}, "no such complete backup")

			w.agentsReport("")
			w.pass(retryAfter)
			if status := backupstatus.Of(w.view(), shop)[0]; status.Problem(time.Now()) != "" {
				w.t.Errorf("after a retry: %s", status.Problem(time.Now()))
			}
		})
	}
}

func TestBackupThatCannotStartFails(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, hourly)
		w.must(&state.SetBackupQuota{Tenant: "shop", Bytes: 100})
		w.pass(time.Hour + backupstatus.StartWithin + blockedPoll)
		if problem := backupstatus.Of(w.view(), shop)[0].Problem(time.Now()); !strings.Contains(problem, "fill its quota") {
			w.t.Errorf("the problem is %q", problem)
		}
	})
}

func TestRestoreReplacesTheVolumeOnlyWhenComplete(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, hourly)
		backup, old := w.data().LastGood("shop", db), w.view().Volume(db.Key, db.Name)
		running := w.view().Service(db.Key).Instances[0].ID
		unchanged := func(when string) {
			w.t.Helper()
			if volume, s := w.view().Volume(db.Key, db.Name), w.view().Service(db.Key); volume != old || s.Instances[0].ID != running {
				w.t.Fatalf("%s, the volume is %+v", when, volume)
			}
		}
		w.agentsReport("the backup is damaged")
		w.must(&state.StartRestore{ID: "damaged", Volume: db, Backup: backup.ID})
		w.pass(time.Second)
		unchanged("after a failed restore")

		other := map[ci.AgentID]ci.AgentID{"a": "b", "b": "a"}[old.Agent]
		w.agentsReport("hang")
		w.must(&state.StartRestore{ID: "canceled", Volume: db, Backup: backup.ID})
		w.pass(time.Second)
		w.must(&state.DeleteTransfer{ID: "canceled", Cancel: true})
		w.pass(time.Minute)
		w.must(&state.StartRestore{ID: "moved", Volume: db, Backup: backup.ID, Agent: other})
		w.pass(time.Minute)
		unchanged("during a restore")
		w.refuses(&state.StartRestore{ID: "second", Volume: db, Backup: backup.ID}, "still running")
		w.refuses(&state.DeleteTransfer{ID: backup.ID}, "is reading backup")

		w.agentsReport("")
		w.elect()
		w.pass(time.Second)
		volumes, s := w.view().VolumesOf(db.Key), w.view().Service(db.Key)
		if len(volumes) != 2 || volumes[1].Retained == nil || volumes[0].ID != "moved" || volumes[0].Name != db.Name || !s.Instances[0].Serves() ||
			s.Instances[0].Agent != other {
			w.t.Errorf("after the restore, the volumes are %v and the instances %+v", volumes, s.Instances)
		}
	})
}

func seededFrom(environment string) string {
	return hourly + ", environments: { sandbox: { from: pull_request, data_from: " + environment + " } }"
}

func TestSandboxStartsFromABackup(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, seededFrom("beta"))
		w.agentsReport("the backup is damaged")
		d := w.run(w.request(sandbox, seededFrom("beta")))
		if !strings.Contains(d.Reason, "cannot start from a backup of beta: the backup is") {
			w.t.Errorf("with a damaged backup, the deployment is %s: %s", d.Phase, d.Reason)
		}
		w.agentsReport("hang")
		w.must(w.request(sandbox, seededFrom("beta")))
		w.pass(11 * time.Minute) // longer than any health deadline
		copied := service.VolumeRef{Key: sandbox.Companion("db"), Name: db.Name}
		if s := w.view().Service(copied.Key); len(s.Instances) > 0 || w.view().Service(sandbox).Target == 0 {
			w.t.Fatalf("during a long restore, the database is %+v", s)
		}
		w.agentsReport("")
		w.pass(time.Minute)
		seed := w.data().Transfers(copied)[0]
		if w.view().Service(sandbox).Current == 0 || w.view().Volume(copied.Key, copied.Name).ID != seed.VolumeID ||
			seed.Source != w.data().LastGood("shop", db).ID {
			w.t.Fatalf("the sandbox does not run on the restored volume: %+v", seed)
		}
		w.deploy(sandbox, seededFrom("beta"))
		w.pass(2 * time.Hour)
		if all := w.data().Transfers(copied); all[0] != seed {
			w.t.Errorf("the sandbox was restored again, or backed up: %+v", all[0])
		}
		w.must(&state.RemoveService{Key: sandbox})
		w.pass(time.Second)
		if left := w.data().Transfers(copied); len(left) > 0 {
			w.t.Errorf("%d records outlive the sandbox", len(left))
		}
	})
}

func TestSandboxGetsNoGuardedData(t *testing.T) {
	inWorld(t, func(w *world) {
		prod := service.Key{Environment: "prod", Service: "shop"}
		w.deploy(prod, hourly)
		w.refuses(w.request(sandbox, seededFrom("prod")), "prod is a production environment")

		w.deploy(shop, hourly+", environments: { beta: { approvals: 1 } }")
		w.refuses(w.request(sandbox, seededFrom("beta")), "beta/shop is guarded")
		production := w.data().LastGood("shop", service.VolumeRef{Key: prod.Companion("db"), Name: db.Name})
		w.refuses(&state.StartRestore{ID: "r", Volume: db, Backup: production.ID}, "no such complete backup")

		w.deploy(shop, hourly)
		if d := w.run(w.request(sandbox, seededFrom("beta"))); !strings.Contains(d.Reason, "was guarded when it was taken") {
			w.t.Errorf("with a backup from the guarded time, the deployment is %s: %s", d.Phase, d.Reason)
		}
	})
}

package backups

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/hosting/servicehealth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	plainDatabase = "resources: { db: postgres }"
	nextImage     = "resources: { db: { type: postgres, image: next } }"
)

func (w *world) backUp(ref service.VolumeRef) *service.Transfer {
	w.t.Helper()
	op := &state.StartBackup{ID: id.New(), Volume: ref}
	op.Identity, _ = NewKey(w.t.Context(), w, "shop", op.ID)
	w.must(op)
	w.proceed()
	backup := w.data().Transfer(op.ID)
	if !backup.Good() {
		w.t.Fatalf("the backup is %s: %s", backup.State, backup.Error)
	}
	return backup
}

// restoreJob restores a backup, and returns what the agent was given.
func (w *world) restoreJob(op *state.StartRestore) *service.TransferJob {
	w.t.Helper()
	op.ID = id.New()
	w.must(op)
	for range 3 {
		w.proceed()
	}
	restore := w.data().Transfer(op.ID)
	if restore.State != service.TransferSucceeded {
		w.t.Fatalf("the restore is %s: %s", restore.State, restore.Error)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.jobs[op.ID+string(restore.Agent)]
}

func (w *world) remove() {
	w.must(&state.RemoveService{Key: shop})
	w.proceed()
}

func (w *world) runs(image string) {
	w.t.Helper()
	w.serves(w.volume().ID)
	got := w.data().Image(db.Key, w.view().Service(db.Key).Current)
	if got != digestOf(image) {
		w.t.Errorf("the database runs %s, want %s", got, image)
	}
}

func TestVolumeRemembersItsImage(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, plainDatabase)
		first := w.volume().ID
		w.remove()
		w.must(w.request(shop, plainDatabase))
		synctest.Wait() // no agent has resolved the tag
		if w.data().Image(db.Key, 1) != digestOf("postgres:17") {
			w.t.Error("the tag is resolved again")
		}
		w.proceed()

		w.remove()
		w.must(w.request(shop, nextImage))
		w.proceed()
		w.runs("next")
		if w.volume().ID == first {
			w.t.Fatal("the new image has started on data that was not converted")
		}

		w.remove()
		w.deploy(shop, nextImage)
		w.must(&state.UndoVolume{Copy: first})
		w.proceed()
		w.runs("postgres:17")
	})
}

func TestRestoreNeedsNoDeployment(t *testing.T) {
	for _, format := range []string{"postgres", service.FormatFiles, "postgres of an earlier release"} {
		t.Run(format, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.deploy(shop, plainDatabase)
				backup := w.backUp(db)
				w.remove()
				switch format {
				case service.FormatFiles:
					backup = w.backUp(db)
				case "postgres of an earlier release":
					backup = new(*backup)
					backup.ID = id.New()
					backup.Identity, _ = NewKey(w.t.Context(), w, "shop", backup.ID)
					backup.Setup = nil
					w.must(&state.ImportBackup{Backup: *backup})
				}
				w.must(&state.DeleteVolume{Key: db.Key, Volume: db.Name})
				w.proceed()

				job := w.restoreJob(&state.StartRestore{Volume: db, Backup: backup.ID})
				if !strings.HasPrefix(format, job.Method.Format) || job.Assignment.Image != digestOf("postgres:17") || job.Volume.Path == "" {
					w.t.Errorf("the agent got %+v", job)
				}
				w.refuses(w.request(shop, "resources: { db: redis }"), "postgres data")
				w.must(w.request(shop, plainDatabase))
				w.proceed()
				w.serves(job.Volume.ID)
			})
		})
	}
}

func TestRestoreCommandMatchesTheDump(t *testing.T) {
	files := service.VolumeRef{Key: shop, Name: "files"}
	with := func(commands string) string {
		return "environments: { beta: { volumes: [{ name: files, path: /files, backup: { " + commands + " } }] } }"
	}
	for name, c := range map[string]struct{ later, using, want string }{
		"a corrected restore command": {later: with("dump: [plain], restore: [fixed]"), want: "fixed"},
		"another format":              {later: with("dump: [zip], restore: [unzip]"), want: "first"},
		"no more commands":            {later: with("keep: 3"), want: "first"},
		"no more volume":              {want: "first"},
		"the backup's by request":     {later: with("dump: [plain], restore: [fixed]"), using: state.UsingBackup, want: "first"},
		"the current by request":      {later: with("dump: [zip], restore: [unzip]"), using: state.UsingCurrent, want: "unzip"},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.deploy(shop, with("dump: [plain], restore: [first]"))
				backup := w.backUp(files)
				w.deploy(shop, c.later)
				job := w.restoreJob(&state.StartRestore{Volume: files, Backup: backup.ID, Using: c.using})
				if !slices.Equal(job.Method.Restore, []string{c.want}) {
					w.t.Errorf("the restore command is %v, want %s", job.Method.Restore, c.want)
				}
			})
		})
	}
}

// TestLatestFollowsTheCurrentCopy compares Data.Latest with a record of the backup that each copy descends from.
func TestLatestFollowsTheCurrentCopy(t *testing.T) {
	seed := testkit.Seed(t)
	for history := range uint64(10) {
		random := rand.New(rand.NewPCG(seed, history))
		inWorld(t, func(w *world) {
			w.deploy(shop, plainDatabase)
			backups := []string{w.backUp(db).ID}
			latestOf := map[string]string{w.volume().ID: backups[0]}
			for range 18 {
				before := w.volume().ID
				copies := w.data().Retained(db)
				choice := random.IntN(4)
				switch {
				case choice == 0 && len(backups) < keptManual:
					latestOf[before] = w.backUp(db).ID
					backups = append(backups, latestOf[before])
				case choice == 1 && len(copies) > 0:
					w.must(&state.UndoVolume{Copy: copies[random.IntN(len(copies))].ID})
					w.proceed()
				case choice == 2:
					w.must(w.moveOp())
					w.proceed()
					latestOf[w.volume().ID] = latestOf[before]
				default:
					backup := backups[random.IntN(len(backups))]
					latestOf[w.restoreJob(&state.StartRestore{Volume: db, Backup: backup}).Volume.ID] = backup
				}
				got := w.data().MostRecent("shop", db)
				if got == nil || got.ID != latestOf[w.volume().ID] {
					w.t.Fatalf("the latest backup is %+v, want %s", got, latestOf[w.volume().ID])
				}
			}
		})
	}
}

func TestLatestEndsAtTheRestoredTime(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, "resources: { db: { type: postgres, backup: continuous } }")
		w.pass(10 * time.Minute)
		base := w.data().LastGood("shop", db)
		w.must(&state.StartTrial{ID: "trial", Backup: base.ID}, &state.SetBackupQuota{Tenant: "shop", Bytes: 1})
		at := w.data().Transfer("trial").At
		if at.Before(base.WAL.From) || at.After(base.WAL.Until) {
			w.t.Fatalf("the trial restores %s of %+v", at, base.WAL)
		}
		w.restoreJob(&state.StartRestore{Volume: db, Backup: base.ID, Replay: true, At: at})
		latest, point := w.data().Latest("shop", db)
		if latest.ID != base.ID || !point.Equal(at) {
			w.t.Errorf("the latest time is %s, want %s", point, at)
		}
	})
}

func TestTerminatingHostCopiesWhatItCannotDump(t *testing.T) {
	for name, prepare := range map[string]func(*world){
		"a removed service":  (*world).remove,
		"a database is down": func(w *world) { w.crashes[w.volume().ID] = true },
		"the dump fails":     func(w *world) { w.agentsReport("a database allows no connections") },
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.deploy(shop, plainDatabase)
				host := w.volume().Agent
				w.makeTemporary(otherThan(host))
				prepare(w)
				w.proceed()
				w.reportHost(host, service.Host{Leaving: true, Closing: true})
				w.proceed()
				w.agentsReport("")
				w.proceed()
				last := w.data().LastGood("shop", db)
				if last == nil || !last.Last || last.Format != service.FormatFiles || last.Setup == nil {
					w.t.Errorf("the last backup is %+v", last)
				}
			})
		})
	}
}

func TestRetainedQuotaDeletesOnlyRedundantCopies(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, daily)
		w.proceed()
		original := w.volume().ID
		for _, name := range []string{"discarded", "moved"} {
			w.restore(name)
			w.must(w.moveOp())
			w.proceed()
		}
		for _, c := range w.data().Retained(db) {
			report := service.VolumeReport{ID: c.ID, Key: c.Key, Name: db.Name, Tenant: c.Tenant, Bytes: 10 << 20}
			w.must(&state.ReportHost{Agent: c.Agent, Incarnation: 1, Report: service.Report{Partial: true, Volumes: []service.VolumeReport{report}}})
		}
		w.proceed()
		used, _ := w.data().RetainedUsage("shop")
		if used != 40<<20 {
			w.t.Fatalf("four copies take %d MiB", used>>20)
		}

		w.must(&state.SetBackupQuota{Tenant: "shop", Bytes: 1 << 20, Retained: true})
		w.proceed()
		copies := w.data().Retained(db)
		if len(copies) != 3 || copies[1].ID != "discarded" || copies[2].ID != original {
			w.t.Fatalf("the retained copies are %+v", copies)
		}
		w.refuses(w.moveOp(), "tenant quota --retained")
		w.silence(w.volume().Agent)
		w.restore("rescued")
		w.serves("rescued")
	})
}

func TestRotationNeedsALogin(t *testing.T) {
	for name, c := range map[string]struct {
		warning string
		phase   service.Phase
	}{
		"accepted": {phase: service.PhaseSucceeded},
		"refused":  {warning: service.DatabaseWarning + "the service cannot log in: rejected", phase: service.PhaseFailed},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.deploy(shop, plainDatabase)
				w.warnings = c.warning
				w.must(&state.RotateDatabasePassword{ID: "rotation", Key: db.Key, Password: ci.Sealed{Key: "key", Data: []byte("new")}})
				w.proceed()
				w.serves(w.volume().ID)
				restart := w.view().DeploymentByID(shop, "rotation")
				replaced := string(w.data().Database(db.Key).Password.Data) == "new"
				if restart.Phase != c.phase || replaced != (c.warning == "") {
					w.t.Errorf("the restart is %s (%s), and the password is replaced: %t", restart.Phase, restart.Reason, replaced)
				}
			})
		})
	}
}

func TestFailedUpgradeWaitsForThePreviousServer(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, plainDatabase)
		op := w.request(shop, nextImage)
		w.must(op)
		for range 100 {
			<-time.After(time.Second)
			if w.data().Hold(db.Key) == "" {
				w.work("a")
				w.work("b")
			}
		}
		if w.data().Hold(db.Key) == "" {
			w.t.Fatal("the conversion has not stopped the database")
		}
		w.must(&state.UpdateTransfer{ID: w.data().Replacing(db.Key).ID, State: service.TransferFailed, Error: "the dump does not load"})
		<-time.After(time.Minute) // the agents do not report
		if w.view().DeploymentByID(shop, op.ID).Phase.Terminal() {
			w.t.Fatal("the deployment has ended while the database is down")
		}
		w.proceed()
		w.runs("postgres:17")
		reason := w.view().DeploymentByID(shop, op.ID).Reason
		if !strings.Contains(reason, "the dump does not load") {
			w.t.Errorf("the deployment has the reason %q", reason)
		}
	})
}

func TestDatabaseOutageIsAnEvent(t *testing.T) {
	inWorld(t, func(w *world) {
		monitor := &servicehealth.Monitor{Store: w.store, Proposer: w.proposer, Now: w.now}
		w.leader.Go("health", func(ctx context.Context) { _ = monitor.Run(ctx, reconciletest.Monitor()) })
		w.deploy(shop, plainDatabase+", notify: { webhook: 'https://hooks.example', events: [database.down, database.recovered] }")
		w.must(&state.ScaleService{Key: shop})
		for _, crashes := range []bool{true, false} {
			w.crashes[w.volume().ID] = crashes
			w.pass(2 * time.Minute)
		}
		events := slices.Sorted(slices.Values(w.notifications()))
		if !slices.Equal(events, []string{"database.down", "database.recovered"}) {
			w.t.Errorf("the events are %v", events)
		}
	})
}

package backups

import (
	"bytes"
	"cmp"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/data/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

const daily = `resources: { db: { type: postgres, backup: { keep: 1 } } }`

func (w *world) volume() *service.Volume { return w.view().Volume(db.Key, db.Name) }

// proceed lets work finish that alternates between the leader's timers and the agents' reports.
func (w *world) proceed() {
	for range 10 {
		w.pass(time.Second)
	}
}

func (w *world) restore(name string) {
	w.must(&state.StartRestore{ID: name, Volume: db, Backup: w.data().LastGood("shop", db).ID})
	w.proceed()
}

func (w *world) serves(volume string) {
	w.t.Helper()
	if s := w.view().Service(db.Key); w.volume().ID != volume || w.view().HealthyInstances(s) != 1 {
		w.t.Fatalf("the database has %+v and %+v, want it healthy on %s", w.volume(), s, volume)
	}
}

func (w *world) silence(agent ci.AgentID) { w.must(&state.AgentSilent{ID: agent}) }

func (w *world) revive(agent ci.AgentID) { w.must(&state.RegisterAgent{Agent: *w.view().Agent(agent)}) }

func (w *world) moveOp() *state.StartMove {
	op := &state.StartMove{ID: id.New(), Key: db.Key, From: w.volume().Agent}
	op.Identity, _ = NewKey(w.t.Context(), w, "shop", op.ID)
	return op
}

func TestReplacedVolumeIsKeptForAWeek(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, daily)
		first := w.volume().ID
		w.restore("second")
		w.serves("second")
		w.pass(6 * day)
		w.must(&state.UndoVolume{Copy: first})
		w.pass(6 * day)
		w.serves(first)
		if copies := w.data().Retained(db); len(copies) != 1 || copies[0].ID != "second" {
			w.t.Fatalf("the retained copies are %v", copies)
		}
		w.pass(day + time.Minute)
		if volumes := w.view().VolumesOf(db.Key); len(volumes) != 1 {
			w.t.Errorf("after a week, the volumes are %v", volumes)
		}
	})
}

func TestVolumeOfALostHostWaitsForItsReturn(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, daily)
		lost := w.volume()
		_ = w.leader.Stop()
		w.restore("early") // it picks the host, whose loss is not known yet
		w.silence(lost.Agent)
		w.elect()
		w.proceed()
		w.serves(w.data().Transfer("early").VolumeID)
		w.refuses(&state.UndoVolume{Copy: lost.ID}, "unreachable")
		w.pass(8 * day)
		w.revive(lost.Agent)
		w.pass(6 * day)
		w.must(&state.UndoVolume{Copy: lost.ID})
		w.proceed()
		w.serves(lost.ID)
	})
}

func TestPreviousVolumeReturnsOnlyBeforeTheNewOneServes(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, daily)
		first := w.volume().ID
		w.crashes["bad"] = true
		w.restore("bad")
		w.serves(first)
		if restore := w.data().Transfer("bad"); !strings.Contains(restore.Error, "unknown format") {
			w.t.Errorf("the restore is %s: %s", restore.State, restore.Error)
		}
		w.restore("good")
		w.crashes["good"] = true
		w.pass(time.Hour)
		if w.volume().ID != "good" {
			w.t.Error("a volume that has taken writes was replaced")
		}
	})
}

func TestMovesLoseNoWrite(t *testing.T) {
	for stream := range uint64(8) {
		r := rand.New(rand.NewPCG(testkit.Seed(t), stream))
		inWorld(t, func(w *world) {
			w.deploy(shop, daily)
			written := 0
			mounted := map[service.InstanceID]string{}
			for range 300 {
				agent := []ci.AgentID{"a", "b"}[r.IntN(2)]
				switch r.IntN(24) {
				case 0, 1, 2:
					_ = w.try(w.moveOp())
				case 3:
					w.elect()
				case 4:
					w.agentsReport([]string{"hang", "no space left on device"}[r.IntN(2)])
				case 5:
					w.silence(agent)
				case 6, 7, 8:
					w.agentsReport("")
					w.revive(agent)
				case 9:
					_ = w.try(&state.StartDeployment{ID: id.New(), Key: db.Key, Kind: service.KindRestart})
				default:
					w.work(agent) // reports are late
				}
				<-time.After(time.Duration(r.IntN(500)) * time.Millisecond)
				synctest.Wait()
				w.mu.Lock()
				for _, in := range w.view().Service(db.Key).Instances {
					mounted[in.ID] = cmp.Or(mounted[in.ID], w.volume().ID)
					if in.Status.State == service.StateHealthy { // also after it was asked to stop
						w.writes[mounted[in.ID]]++
						written++
					}
				}
				has := w.writes[w.volume().ID]
				w.mu.Unlock()
				if has != written {
					w.t.Fatalf("the volume has %d of %d writes", has, written)
				}
			}
			w.agentsReport("")
			w.revive("a")
			w.revive("b")
			w.proceed()
			w.proceed()
			drained := w.volume().Agent
			w.must(&state.DrainAgent{ID: drained, MoveData: true})
			for range 2 * slowRetry / (10 * time.Second) {
				w.pass(10 * time.Second)
			}
			w.serves(w.volume().ID)
			if w.volume().Agent == drained || w.writes[w.volume().ID] != written {
				w.t.Errorf("after the drain of %s, the volume is %+v", drained, w.volume())
			}
		})
	}
}

func TestTerminatingHostWithoutATargetIsBackedUp(t *testing.T) {
	inWorld(t, func(w *world) {
		w.must(&state.DrainAgent{ID: "b"})
		w.deploy(shop, "resources: { db: postgres }")
		w.must(&state.ReportHost{Agent: "a", Incarnation: 1, Report: service.Report{Host: &service.Host{Leaving: true}}})
		w.pass(time.Minute)
		if n := len(w.backups(db, service.TransferSucceeded)); n != 1 || MoveObstacle(w.view(), w.volume(), time.Now()) == "" {
			w.t.Errorf("%d backups were taken, or the obstacle is not shown", n)
		}
	})
}

func TestImageAndVolumeChangeTogether(t *testing.T) {
	inWorld(t, func(w *world) {
		deploy := func(image string) service.Phase {
			op := w.request(shop, "resources: { db: { type: postgres, image: "+image+" } }")
			w.must(op)
			w.proceed()
			return w.view().DeploymentByID(shop, op.ID).Phase
		}
		runs := func(image, volume string) {
			w.t.Helper()
			w.serves(volume)
			if s := w.view().Service(db.Key); w.data().Image(db.Key, s.Instances[0].Deployment) != digestOf(image) {
				w.t.Fatalf("the database does not run %s: %+v", image, s)
			}
		}
		deploy("first")
		old := w.volume().ID
		deploy("minor")
		runs("minor", old)
		w.agentsReport("the dump does not load")
		if phase := deploy("next"); phase != service.PhaseFailed {
			w.t.Errorf("after a failed conversion, the deployment is %s", phase)
		}
		runs("minor", old)
		w.agentsReport("")
		if phase := deploy("next"); phase != service.PhaseSucceeded || w.volume().ID == old {
			w.t.Errorf("the deployment is %s, on %+v", phase, w.volume())
		}
		converted := w.volume().ID
		w.must(&state.UndoVolume{Copy: old})
		w.proceed()
		runs("minor", old)
		w.must(&state.UndoVolume{Copy: converted})
		w.proceed()
		runs("next", converted)
	})
}

func TestMarksFindTheCurrentVolume(t *testing.T) {
	report := func(name string, generation int64, retired bool) service.VolumeReport {
		mark := service.VolumeMark{Generation: generation, Retired: retired}
		return service.VolumeReport{ID: name, Key: db.Key, Name: db.Name, Tenant: "shop", Mark: mark, Copied: name != "oldest"}
	}
	reports := []service.VolumeReport{report("oldest", 20, true), report("older", 30, true), report("current", 30, false), report("partial", 0, false)}
	r := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	for range 12 {
		inWorld(t, func(w *world) {
			for _, i := range r.Perm(len(reports)) {
				w.must(&state.ReportHost{Agent: "a", Incarnation: 1, Report: service.Report{Volumes: reports[i : i+1]}})
				if v := w.volume(); v != nil && v.Superseded == (v.ID == "current") {
					w.t.Fatalf("the volume is %+v", v)
				}
			}
			if news, changed := w.view().News(w.view().Agent("a"), &service.Report{Volumes: reports}); changed || len(w.data().Retained(db)) != 3 {
				w.t.Errorf("the reports are still news (%v), or a copy is not retained", news)
			}
			w.deploy(shop, daily)
			w.serves("current")
		})
	}
}

func TestWeeklyTrialsAndProtectedBackups(t *testing.T) {
	inWorld(t, func(w *world) {
		w.size = 1 << 20
		w.deploy(shop, daily)
		w.pass(16 * day)
		if n := w.count(service.TransferVerify); n != 3 {
			w.t.Errorf("16 days had %d trial restores", n)
		}
		large := w.data().LastGood("shop", db).ID
		w.mu.Lock()
		w.size = 100
		w.mu.Unlock()
		w.pass(day)
		if warning := w.data().LastGood("shop", db).Warning; !strings.Contains(warning, large) {
			w.t.Errorf("the shrunken backup has the warning %q", warning)
		}
		w.pass(20 * day)
		if !w.data().Transfer(large).Good() {
			w.t.Error("the last large backup has expired")
		}

		earlier := w.data().LastGood("shop", db).ID
		w.silence(w.volume().Agent)
		w.must(&state.DeleteVolume{Key: db.Key, Volume: db.Name})
		w.pass(3 * day)
		if !w.data().Transfer(earlier).Good() || w.data().LastGood("shop", db).ID == earlier {
			w.t.Error("the empty volume has no backups, or they have displaced the last one of the earlier data")
		}
	})
}

func TestWALArchiveFollowsAMoveAndEndsWithARestore(t *testing.T) {
	inWorld(t, func(w *world) {
		open := func() string {
			w.t.Helper()
			w.proceed()
			w.pass(3 * time.Minute)
			found := slices.DeleteFunc(w.data().Transfers(db), func(t *service.Transfer) bool { return !t.Archiving() })
			if len(found) != 1 || found[0].WAL.VolumeID != w.volume().ID || backupstatus.Of(w.view(), shop)[0].Overdue(time.Now()) {
				w.t.Fatalf("the open archives are %+v", found)
			}
			return found[0].ID
		}
		w.deploy(shop, "resources: { db: postgres }")
		w.deploy(shop, "resources: { db: { type: postgres, backup: continuous } }")
		first := open()
		w.run(&state.StartDeployment{ID: "back", Key: shop, Kind: service.KindRollback})
		w.must(w.moveOp())
		if open() != first {
			w.t.Error("a rollback or a move ended the archive")
		}
		w.restore("restored")
		second := open()
		w.pass(day)
		if second == first || open() == second {
			w.t.Error("a restore or a new day did not begin another archive")
		}
		w.agentsReport("the bucket does not accept uploads")
		w.pass(5 * time.Minute)
		if problem := backupstatus.Of(w.view(), shop)[0].Problem(time.Now()); !strings.Contains(problem, "does not accept uploads") {
			w.t.Errorf("during an outage, the problem is %q", problem)
		}
	})
}

func TestAnotherClusterFindsTheBackups(t *testing.T) {
	var kept string
	objects := map[string][]byte{}
	inWorld(t, func(w *world) {
		w.deploy(shop, daily)
		deleted := w.data().LastGood("shop", db).ID
		w.pass(day)
		w.must(&state.DeleteTransfer{ID: deleted})
		w.proceed()
		kept = w.data().LastGood("shop", db).ID
		for _, key := range w.bucket.Keys() {
			body, _ := w.bucket.Get(w.t.Context(), key, 0, -1)
			objects[key], _ = io.ReadAll(body)
		}
	})
	inWorld(t, func(w *world) {
		for key, data := range objects {
			_, _ = w.bucket.Put(w.t.Context(), key, bytes.NewReader(data), -1, objectstore.PutOptions{})
		}
		w.pass(2 * importInterval)
		if found := w.backups(db, service.TransferSucceeded); len(found) != 1 || found[0].ID != kept {
			w.t.Fatalf("found %v, want %s", found, kept)
		}
		w.deploy(shop, "resources: { db: postgres }")
		w.restore("restored")
		w.serves("restored")
	})
}

func TestRepeatedDrainRetriesFailedMoves(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, daily)
		drain := &state.DrainAgent{ID: w.volume().Agent, MoveData: true}
		w.agentsReport("no space left on device")
		w.must(drain)
		w.pass(time.Minute)
		if obstacle := MoveObstacle(w.view(), w.volume(), time.Now()); !strings.Contains(obstacle, "no space") {
			w.t.Errorf("the obstacle is %q", obstacle)
		}
		w.agentsReport("")
		w.must(drain)
		w.proceed()
		if w.volume().Agent == drain.ID {
			w.t.Error("the volume has not moved")
		}
	})
}

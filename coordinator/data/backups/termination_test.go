package backups

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func (w *world) reportHost(id ci.AgentID, host service.Host) {
	w.t.Helper()
	w.must(&state.ReportHost{Agent: id, Incarnation: w.view().Agent(id).Incarnation, Report: service.Report{Host: &host, Partial: true}})
}

func (w *world) makeTemporary(id ci.AgentID) {
	w.t.Helper()
	a := *w.view().Agent(id)
	a.Temporary = true
	w.must(&state.RegisterAgent{Agent: a})
}

func otherThan(id ci.AgentID) ci.AgentID { return map[ci.AgentID]ci.AgentID{"a": "b", "b": "a"}[id] }

func TestShortNoticeBacksUpBeforeTheMove(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, "resources: { db: postgres }")
		host := w.volume().Agent
		w.agentsReport("hang")
		w.reportHost(host, service.Host{Leaving: true, ShortNotice: true})
		w.pass(10 * time.Second)
		if len(w.backups(db, service.TransferRunning)) != 1 || w.count(service.TransferMove) > 0 {
			w.t.Fatalf("the backup does not come first: %+v", w.data().Transfers(db))
		}
		w.agentsReport("")
		for range 10 {
			w.pass(2 * time.Second)
		}
		if w.volume().Agent == host || len(w.backups(db, service.TransferSucceeded)) != 1 {
			w.t.Errorf("the volume has not moved after one backup: %+v", w.data().Transfers(db))
		}
	})
}

func TestLastBackupFollowsTheStopOfTheWriters(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, "resources: { db: postgres }")
		host := w.volume().Agent
		w.makeTemporary(otherThan(host))
		w.reportHost(host, service.Host{Leaving: true})
		w.pass(time.Minute)
		if len(w.view().Route(shop).Backends) != 1 || len(w.backups(db, service.TransferSucceeded)) != 1 {
			w.t.Fatal("before the host closes, the service must run and have a backup")
		}

		w.reportHost(host, service.Host{Leaving: true, Closing: true})
		<-time.After(5 * time.Second) // the agents do not report
		if n := len(w.backups(db, service.TransferSucceeded)); n != 1 {
			w.t.Fatalf("%d backups exist while the service still runs", n)
		}
		w.pass(time.Minute)
		backups := w.backups(db, service.TransferSucceeded)
		if len(backups) != 2 || !backups[0].Last || len(w.view().Service(shop).Instances) > 0 {
			w.t.Fatalf("the service must be stopped, with one more backup: %+v", backups)
		}

		w.reportHost(host, service.Host{}) // the host has stayed after all
		w.pass(time.Second)
		if len(w.view().Route(shop).Backends) != 1 {
			w.t.Errorf("the service stays stopped: %+v", w.view().Service(shop))
		}
	})
}

func TestNoMoveOrRestoreToATemporaryHost(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, "resources: { db: { type: postgres, backup: daily } }")
		w.pass(time.Minute)
		own := w.volume().Agent
		other := otherThan(own)
		backup := w.backups(db, service.TransferSucceeded)[0].ID
		w.makeTemporary(other)
		w.refuses(&state.StartMove{ID: "m1", Key: db.Key, From: own}, "is a temporary host")
		w.refuses(&state.StartMove{ID: "m2", Key: db.Key, From: own, To: other}, "is a temporary host")
		w.refuses(&state.StartRestore{ID: "r1", Volume: db, Backup: backup, Agent: other}, "is a temporary host")
		w.makeTemporary(own)
		w.refuses(&state.StartRestore{ID: "r2", Volume: db, Backup: backup}, "is a temporary host")
	})
}

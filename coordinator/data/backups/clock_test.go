package backups

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// stampAhead makes the log's wall clock differ from the leader's loops, as if the clock had been corrected
// right after each entry.
func (w *world) stampAhead(ahead time.Duration) {
	_ = w.leader.Stop()
	w.store.TrackClock(30 * day)
	w.proposer.Stamp = func(uint64) state.Stamp {
		return state.Stamp{Wall: time.Now().UTC().Add(ahead), Cluster: w.now()}
	}
	w.must(&state.Tick{})
}

func TestBackupsFollowTheLogAfterAFastClock(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, hourly)
		w.pass(time.Minute)
		w.stampAhead(10 * day)
		key, _ := NewKey(w.t.Context(), w, "shop", "misdated")
		w.must(&state.StartBackup{ID: "misdated", Volume: db, Identity: key})
		w.stampAhead(0)
		w.elect()
		w.settle()
		if good := w.data().LastGood("shop", db); good.ID != "misdated" {
			w.t.Fatalf("the last backup is %+v", good)
		}

		before := w.count("")
		w.pass(3 * time.Hour)
		if n := w.count("") - before; n != 3 {
			w.t.Errorf("%d hourly backups were taken in three hours", n)
		}
		newest := w.backups(db, service.TransferSucceeded)[0]
		if time.Since(newest.StartedAt).Abs() > time.Hour || w.data().MostRecent("shop", db) != newest {
			w.t.Errorf("the newest backup is of %s, and a restore takes %s", newest.StartedAt, w.data().MostRecent("shop", db).ID)
		}
	})
}

func TestFastClockDeletesNoRetainedVolume(t *testing.T) {
	inWorld(t, func(w *world) {
		w.deploy(shop, daily)
		w.restore("second")
		w.pass(time.Minute)
		w.stampAhead(0)
		expiries := func() (n int) {
			for _, op := range plan(w.view(), db.Key, w.view().Stamp().Wall).ops {
				if _, ok := op.(*state.ExpireVolume); ok {
					n++
				}
			}
			return n
		}
		w.proposer.Stamp = func(uint64) state.Stamp {
			return state.Stamp{Wall: time.Now().UTC().Add(10 * day), Cluster: w.now()}
		}
		w.must(&state.Tick{})
		if expiries() != 0 {
			w.t.Error("the volume expires right after the jump")
		}
		<-time.After(time.Hour)
		w.must(&state.Tick{})
		if expiries() != 1 {
			w.t.Error("the volume does not expire although the clock has held for an hour")
		}
	})
}

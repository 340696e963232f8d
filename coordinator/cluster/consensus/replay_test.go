package consensus

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
)

func TestSnapshotIsDueByWork(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c replayCost
		apply := func(d time.Duration, want bool) {
			t.Helper()
			c.applied(time.Now().Add(-d))
			if c.due() != want {
				t.Errorf("with %s to replay, due is %v", c.pending(), !want)
			}
		}
		apply(minReplay, false)
		apply(time.Second, true)
		covers := c.pending()
		apply(4*time.Second, true) // while the snapshot is written
		c.saved(covers, 10*time.Second)
		apply(6*time.Second, false)
		apply(time.Second, true)
		c.loaded(20 * time.Second)
		apply(20*time.Second, false)
		apply(time.Second, true)
	})
}

func TestRecoveryLastsBeyondTheReplay(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const load, replay = time.Second, time.Minute
		n := &Node{cfg: Config{Store: state.New()}, ctx: t.Context(), replay: &replayCost{load: load}, replayTo: 7}
		time.AfterFunc(replay, func() {
			n.cfg.Store.Apply(n.replayTo, state.Entry{})
			n.applied.notify()
		})
		began := time.Now()
		if !n.awaitRecovery(t.Context()) {
			t.Fatal("the wait was canceled")
		}
		if got, want := time.Since(began), replay+recoveryLoads*load; got != want {
			t.Errorf("recovery lasted %s, want %s", got, want)
		}
	})
}

package sim

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// TestAStopWaitsForNoSilentMember: a leader that is told to stop does so at once,
// though it has asked something of a member that answers nothing.
func TestAStopWaitsForNoSilentMember(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, shape{seed: 1, times: tight()})
		leader := w.leader()
		thaw := w.other(leader).freeze()
		w.pass(3 * sec) // raft's calls to it hang now
		began := time.Now()
		leader.stop(false)
		if took := time.Since(began); took > 3*sec {
			t.Errorf("it took %s", took)
		}
		thaw()
		w.await("another leader", 10*sec, func() bool { return w.leader() != nil })
		w.end()
		w.judge()
	})
}

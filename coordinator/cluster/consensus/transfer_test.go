package consensus

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

func TestBlockedTransfer(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		blocked             time.Duration
		transfers           int
		reelected, wantStop bool
	}{
		"never ends":                  {blocked: time.Minute, transfers: 1, wantStop: true},
		"outlasts its term":           {blocked: time.Minute, transfers: 1, reelected: true, wantStop: true},
		"ends with a timeout, thrice": {blocked: dialTimeout + transportTimeout, transfers: 3},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				old := openPaused(t, "old", true)
				others := []pausedNode{openPaused(t, "b", false), openPaused(t, "c", false)}
				addPaused(t, old, others[0], others[1])
				var stopped error
				tasks := lifecycle.NewTasks(t.Context())
				tasks.Go("run", func(ctx context.Context) { stopped = old.Run(ctx) })
				for range c.transfers {
					makeLeader(t, old, others)
					old.network.transfer.arm()
					old.raft.LeadershipTransfer()
					<-old.network.transfer.reached
					if c.reelected {
						err := old.network.heartbeat(old.raft.CurrentTerm() + 1)
						if err != nil {
							t.Error(err)
						}
						time.Sleep(5 * time.Second)
						makeLeader(t, old, others)
					}
					time.Sleep(c.blocked)
					if c.wantStop && !others[0].IsLeader() && !others[1].IsLeader() {
						t.Error("no other member leads")
					}
					close(old.network.transfer.resume)
					time.Sleep(2 * idleTickInterval)
				}
				leader := others[0]
				for _, n := range []pausedNode{old, others[1]} {
					if n.IsLeader() {
						leader = n
					}
				}
				_, err := leader.Propose(t.Context(), tenant("after", 0))
				if err != nil {
					t.Errorf("a write after the transfer: %v", err)
				}
				old.Abandon()
				err = tasks.Stop()
				if err != nil {
					t.Error(err)
				}
				stoppedForTransfer := stopped != nil && strings.Contains(stopped.Error(), "leadership transfer")
				if stoppedForTransfer != c.wantStop {
					t.Errorf("the old leader ended with %v; want a stop: %t", stopped, c.wantStop)
				}
			})
		})
	}
}

// makeLeader transfers leadership to n, if one of the others has it.
func makeLeader(t *testing.T, n pausedNode, others []pausedNode) {
	t.Helper()
	for _, other := range others {
		if other.isRaftLeader() {
			other.raft.LeadershipTransferToServer(raft.ServerID(n.cfg.ID), n.network.LocalAddr())
		}
	}
	time.Sleep(time.Second)
	if !n.isRaftLeader() {
		t.Fatalf("%s is not the leader", n.cfg.ID)
	}
}

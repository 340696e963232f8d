package consensus

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"golang.org/x/sync/errgroup"
)

// TestNoAcknowledgedChangeIsLost kills the leader under load, over the real
// transport, and starts it again.
func TestNoAcknowledgedChangeIsLost(t *testing.T) {
	t.Parallel()
	g, a := three(t, false)
	victim := g.leader(t)

	var mu sync.Mutex
	var acked []string
	load, stop := context.WithCancel(t.Context())
	var proposers errgroup.Group
	for w := range 4 {
		proposers.Go(func() error {
			for i := 0; load.Err() == nil; i++ {
				name := fmt.Sprintf("t-%d-%d", w, i)
				for _, m := range g { // try each member once, until one accepts
					if _, err := m.node.Propose(load, tenant(name, 0)); err == nil {
						mu.Lock()
						acked = append(acked, name)
						mu.Unlock()
						break
					}
				}
			}
			return nil
		})
	}
	count := func() int { mu.Lock(); defer mu.Unlock(); return len(acked) }
	await(t, "load before the kill", func() bool { return count() > 50 })
	if err := victim.kill(); err != nil {
		t.Error(err)
	}
	at := count()
	rest := g.without(victim)
	rest.leader(t)
	await(t, "load after the kill", func() bool { return count() > at+50 })
	stop()
	_ = proposers.Wait()

	victim.mustStart(t, a)
	g.settle(t)
	for _, m := range g {
		for _, name := range acked {
			if !m.has(name) {
				t.Fatalf("%s was acknowledged and is lost on %s (of %d)", name, m.cfg.ID, len(acked))
			}
		}
	}
	g.sameLog(t)
}

// A partitioned leader neither verifies nor acknowledges, and the commands that it receives meanwhile are
// never applied.
func TestCutOffLeader(t *testing.T) {
	t.Parallel()
	g, _ := three(t, true)
	old := g.leader(t)
	if err := old.node.Verify(soon(t)); err != nil {
		t.Fatalf("before the cut: %v", err)
	}
	g.link(false, old)
	if err := old.node.Verify(soon(t)); ci.KindOf(err) != ci.Unavailable || err == nil {
		t.Errorf("a cut-off leader verified: %v", err)
	}
	if _, err := old.node.Propose(soon(t), tenant("unheard", 0)); ci.KindOf(err) != ci.Unavailable || err == nil {
		t.Errorf("a cut-off leader acknowledged: %v", err)
	}
	young := g.without(old).leader(t)
	young.propose(t, "heard")
	g.link(true)
	await(t, "the old leader catch up", func() bool { return old.has("heard") })
	if old.node.IsLeader() && young.node.IsLeader() {
		if err := old.node.Verify(soon(t)); err == nil {
			t.Error("two leaders")
		}
	}
	g.settle(t)
	g.sameLog(t)
}

// The leader's work follows leadership. A node that regains leadership restarts the work only after the
// previous call has returned.
func TestLeadershipMoves(t *testing.T) {
	t.Parallel()
	g, _ := three(t, true)
	first := g.leader(t)
	other := g.without(first)[0]
	ctx, cancel := context.WithCancel(t.Context())

	began := make(chan *member, 10)
	ended := make(chan struct{}) // the first term's work has seen its cancellation
	release := make(chan struct{})
	var work errgroup.Group
	for _, m := range g {
		held := m == first
		work.Go(func() error {
			return m.node.Lead(ctx, func(term context.Context) error {
				began <- m
				<-term.Done()
				if held {
					held = false
					close(ended)
					<-release
				}
				return term.Err()
			})
		})
	}
	if m := <-began; m != first {
		t.Errorf("work began on another node than the leader")
	}
	move(t, first, other)
	if m := <-began; m != other {
		t.Errorf("work did not move with the leadership")
	}
	<-ended
	move(t, other, first)
	select {
	case <-began:
		t.Error("a second term's work began before the first one's had ended")
	default:
	}
	close(release)
	if m := <-began; m != first {
		t.Errorf("won again, but the work began elsewhere")
	}
	cancel()
	if err := work.Wait(); err != nil {
		t.Fatal(err)
	}
}

func move(t *testing.T, from, to *member) {
	t.Helper()
	await(t, "the move of the leadership", func() bool {
		if to.node.IsLeader() {
			return true
		}
		if from.node.isRaftLeader() {
			_ = from.node.raft.LeadershipTransferToServer(to.node.raftConfig().LocalID, to.node.net.LocalAddr()).Error()
		}
		return to.node.IsLeader()
	})
}

// Any member accepts a change, and has applied it when it acknowledges it.
func TestFollowerForwards(t *testing.T) {
	t.Parallel()
	g, _ := three(t, true)
	leader := g.leader(t)
	for i, m := range g {
		if err := m.node.WaitLeader(soon(t)); err != nil {
			t.Fatal(err)
		}
		name := fmt.Sprintf("x%d", i)
		index := m.propose(t, name)
		if !m.has(name) || m.node.Index() < index {
			t.Errorf("member %d does not show what it acknowledged", i)
		}
		if err := m.node.Verify(soon(t)); err != nil {
			t.Errorf("Verify on member %d: %v", i, err)
		}
	}
	// A member that has caught up sees the changes that another has just acknowledged.
	for i := range 20 {
		name := fmt.Sprintf("fresh%d", i)
		g[i%3].propose(t, name)
		asked := g[(i+1)%3]
		if err := asked.node.CatchUp(soon(t)); err != nil || !asked.has(name) {
			t.Errorf("after CatchUp (%v) member %d does not show what member %d acknowledged", err, (i+1)%3, i%3)
		}
	}
	follower := g.without(leader)[0]
	// The state machine's error is forwarded unchanged.
	_, here := leader.node.Propose(soon(t), tenant("", 0))
	index, there := follower.node.Propose(soon(t), tenant("", 0))
	if index == 0 || ci.KindOf(there) != ci.Invalid || there.Error() != here.Error() {
		t.Errorf("refused with %v (entry %d), by the leader with %v", there, index, here)
	}
	errs := follower.node.ProposeAll(soon(t), []state.Command{tenant("y1", 0), tenant("", 0), tenant("y2", 0)})
	if errs[0] != nil || ci.KindOf(errs[1]) != ci.Invalid || errs[2] != nil || !follower.has("y2") {
		t.Errorf("ProposeAll = %v", errs)
	}
	if addr, ok := follower.node.Leader(); !ok || addr != string(leader.node.net.LocalAddr()) {
		t.Errorf("Leader = %q, %v", addr, ok)
	}
	// A clean close transfers leadership.
	leader.stop(t)
	g.without(leader).leader(t)
}

package state

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// An agent that leaves is no longer listed, but its pool is remembered while its certificate may be valid.
func TestAgentLeaves(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	later := func(d time.Duration) {
		w.now += d
		w.must(&Tick{})
	}
	w.must(&CreatePool{Pool: ci.Pool{Name: "own", Tenant: "default"}})
	w.joinToken(ci.JoinToken{ID: "t1", Hash: "h1", Role: ci.NodeAgent, Pool: "own", Uses: 5}, time.Hour)
	w.must(admit("n1", "k1", "h1"))
	w.must(&RegisterAgent{Agent: agentOf("n1", 2)})
	w.create("r1", def("s"))
	id := w.queue("r1", "s")
	w.must(&AssignAttempt{Run: "r1", Step: "s", Attempt: id, Agent: "n1"})
	w.refused(&LeaveAgent{ID: "n1", Incarnation: 1}, ci.Conflict, "still holds 1")
	w.must(&LoseAttempt{Run: "r1", Step: "s", Attempt: id, Fence: 1, Reason: ci.ReasonAgentLost})

	w.mustNotChange(&LeaveAgent{ID: "n1", Incarnation: 2}) // of another process
	w.mustNotChange(&LeaveAgent{ID: "n1"})                 // it is not silent
	w.must(&LeaveAgent{ID: "n1", Incarnation: 1})
	if w.s.View().Agent("n1") != nil {
		t.Error("an agent that left is still listed")
	}
	w.mustNotChange(&LeaveAgent{ID: "n1", Incarnation: 1})

	w.must(&RegisterAgent{Agent: agentOf("n1", 2)})
	if a := w.s.View().Agent("n1"); a == nil || a.Pool != "own" || a.Tenant != "default" {
		t.Errorf("it is back as %+v", a)
	}
	later(leftLife + time.Hour)
	if _, ok := w.s.View().t.nodes.get("n1"); !ok {
		t.Error("an agent that is back is forgotten")
	}

	w.must(&AgentSilent{ID: "n1"})
	w.must(&LeaveAgent{ID: "n1"})
	later(leftLife - time.Hour)
	if _, ok := w.s.View().t.nodes.get("n1"); !ok {
		t.Error("forgotten too soon")
	}
	later(2 * time.Hour)
	if _, ok := w.s.View().t.nodes.get("n1"); ok {
		t.Error("never forgotten")
	}
}

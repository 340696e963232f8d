package state

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func (w *world) agent(t *testing.T, want ci.AgentState) *ci.Agent {
	t.Helper()
	a := w.s.View().Agent("a1")
	if a.State != want {
		t.Errorf("agent is %s, want %s (drain %+v)", a.State, want, a.Drain)
	}
	return a
}

// A drain outlives silence and registrations; only a resume ends it.
func TestDrainStays(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&DrainAgent{ID: "a1", Note: "new kernel", Deadline: time.Minute})
	a := w.agent(t, ci.AgentDraining)
	if d := a.Drain; d == nil || d.By != user || d.Note != "new kernel" || d.Deadline != w.stamp().Cluster.Add(time.Minute) || !d.Until.Equal(w.stamp().Wall.Add(time.Minute)) {
		t.Errorf("drain %+v", a.Drain)
	}
	since := a.Drain.Since
	w.must(&AgentSilent{ID: "a1"})
	w.agent(t, ci.AgentSilent)
	w.must(&DrainAgent{ID: "a1", Note: "still"})
	if d := w.agent(t, ci.AgentSilent).Drain; d.Note != "still" || d.Deadline != 0 || !d.Since.Equal(since) {
		t.Errorf("drain %+v", d)
	}
	w.must(&AgentHeard{ID: "a1"})
	w.agent(t, ci.AgentDraining)
	w.must(&RegisterAgent{Agent: agentOf("a1", 4), Started: true})
	w.agent(t, ci.AgentDraining)
	w.must(&ResumeAgent{ID: "a1"})
	w.agent(t, ci.AgentReady)
	w.must(&ResumeAgent{ID: "a1"}) // changes nothing
	w.fails(&DrainAgent{ID: "a1", Deadline: -1}, ci.Invalid)
	w.fails(&DrainAgent{ID: "a9"}, ci.NotFound)
	w.fails(&ResumeAgent{ID: "a9"}, ci.NotFound)
	var audit []string
	w.s.View().AuditDesc(AuditKey{}, func(_ AuditKey, e *ci.AuditEntry) bool {
		if e.Action == "agent.drain" || e.Action == "agent.resume" {
			audit = append(audit, e.Actor.Name+" "+e.Action+" "+e.Reason+": "+e.Before+" -> "+e.After)
		}
		return true
	})
	if len(audit) != 3 || audit[2] != "ann agent.drain new kernel: a1 takes steps -> a1 is drained" || audit[0] != "ann agent.resume : a1 is drained -> a1 takes steps" {
		t.Errorf("audit %q", audit)
	}
}

// A stop completes when a new process registers, not when the old one registers again.
func TestStopEndsWithProcess(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&DrainAgent{ID: "a1", Stop: true})
	w.must(&RegisterAgent{Agent: agentOf("a1", 4)})
	w.agent(t, ci.AgentDraining)
	w.must(&RegisterAgent{Agent: agentOf("a1", 4), Started: true})
	w.agent(t, ci.AgentReady)
}

func TestAgentRefuses(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	now := w.s.View().Agent("a1").Incarnation
	w.must(&AgentRefuses{ID: "a1", Incarnation: now, Why: "disk 91 % full"})
	if got := w.agent(t, ci.AgentReady).Refuses; got != "disk 91 % full" {
		t.Errorf("refuses %q", got)
	}
	w.must(&AgentRefuses{ID: "a1", Incarnation: now + 1}) // of another session
	if w.agent(t, ci.AgentReady).Refuses == "" {
		t.Error("another session's word counted")
	}
	w.must(&AgentRefuses{ID: "a1", Incarnation: now})
	if got := w.agent(t, ci.AgentReady).Refuses; got != "" {
		t.Errorf("still refuses: %q", got)
	}
	w.fails(&AgentRefuses{ID: "a9"}, ci.NotFound)
}

func TestSecondDrainKeepsWhatItOmits(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&DrainAgent{ID: "a1", Note: "kernel", Deadline: time.Minute, MoveData: true})
	first := *w.agent(t, ci.AgentDraining).Drain
	w.must(&DrainAgent{ID: "a1", Amend: true})
	second := *w.agent(t, ci.AgentDraining).Drain
	if second != first {
		t.Errorf("the drain changed from %+v to %+v", first, second)
	}
	w.must(&DrainAgent{ID: "a1", Note: "disk", Deadline: time.Hour, Amend: true})
	third := w.agent(t, ci.AgentDraining).Drain
	if third.Note != "disk" || third.Deadline != w.stamp().Cluster.Add(time.Hour) {
		t.Errorf("the drain ignores new values: %+v", third)
	}
}

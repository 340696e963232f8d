package state

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func withdrawalOps() []Op {
	return []Op{
		&RegisterAgent{Agent: ci.Agent{ID: "well", Name: "well", BootID: "b"}},
		&RegisterAgent{Agent: ci.Agent{ID: "broken", Name: "broken", BootID: "b"}},
		&WithdrawAgent{ID: "broken", Withdrawal: ci.Withdrawal{
			Tenant: "default", Run: "01run", Step: "a", Attempt: "01a", Reason: ci.ReasonCheckout, Detail: "d", Interval: time.Minute,
		}},
		&PostponeAgentCheck{ID: "broken", Interval: time.Hour, Detail: "e"},
		&ReadmitAgent{ID: "broken", Why: "w"},
		&AgentRefuses{ID: "broken", Incarnation: 1, Why: ci.UnhealthyPrefix + "c", Failing: true, Stopping: true},
	}
}

func withdraw(id ci.AgentID) *WithdrawAgent {
	return &WithdrawAgent{ID: id, Withdrawal: ci.Withdrawal{Reason: ci.ReasonImagePull, Detail: "secret.example/app", Interval: time.Minute}}
}

func TestAtMostHalfOfAPoolIsWithdrawn(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.fails(withdraw("a1"), ci.Conflict)
	for _, id := range []ci.AgentID{"a2", "a3", "a4"} {
		w.must(&RegisterAgent{Agent: agentOf(id, 1)})
	}
	w.must(withdraw("a1"))
	w.must(withdraw("a2"))
	w.fails(withdraw("a3"), ci.Conflict)

	w.must(&DrainAgent{ID: "a4"})
	if left := w.s.View().WithdrawalsLeft(w.s.View().Agent("a1").Pool); left != -1 {
		t.Errorf("with two of three working hosts withdrawn, %d withdrawals are left, want -1", left)
	}
}

func TestWithdrawalLastsUntilReadmissionOrResume(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]Op{"readmission": &ReadmitAgent{ID: "a1"}, "resume": &ResumeAgent{ID: "a1"}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.must(&RegisterAgent{Agent: agentOf("a2", 1)})
			before := len(eventLines(w.s.View(), EventCursor{}))
			w.must(withdraw("a1"))
			w.must(&PostponeAgentCheck{ID: "a1", Interval: time.Hour})
			w.must(&RegisterAgent{Agent: agentOf("a1", 1), Started: true})
			if a := w.s.View().Agent("a1"); a.Status() != ci.AgentUnhealthy || a.TakesWork() {
				t.Fatalf("after a restart the agent is %s", a.Status())
			}
			w.must(end)

			var kinds []string
			for _, line := range eventLines(w.s.View(), EventCursor{})[before:] {
				kinds = append(kinds, strings.Fields(line)[1])
				if strings.Contains(line, "secret.example") {
					t.Errorf("an event names a tenant's image: %s", line)
				}
			}
			if want := []string{"agent.unhealthy", "agent.connected", "agent.ready"}; !slices.Equal(kinds, want) {
				t.Errorf("events %v, want %v", kinds, want)
			}
		})
	}
}

func TestStoppedAgentIsNotSilent(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&AgentRefuses{ID: "a1", Incarnation: w.s.View().Agent("a1").Incarnation, Stopping: true})
	w.must(&AgentSilent{ID: "a1"})
	if got := w.s.View().Agent("a1").Status(); got != ci.AgentStopped {
		t.Errorf("after a clean stop the agent is %s", got)
	}
	w.must(&RegisterAgent{Agent: agentOf("a1", 1), Started: true})
	w.must(&AgentSilent{ID: "a1"})
	if got := w.s.View().Agent("a1").Status(); got != ci.AgentSilent {
		t.Errorf("after a crash of the next process the agent is %s", got)
	}
}

package scheduler

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Pass is a backoff for an agent that has repeatedly not responded to a step's assignment. The scheduler
// skips the agent for that step until the backoff expires or the agent starts a new session.
type Pass struct {
	Agent   ci.AgentID
	Session uint64
	Until   ci.ClusterTime
}

// The first unanswered assignment has no penalty. The second starts a backoff of initialBackoff, which
// quadruples with each further one, up to maxBackoff.
const (
	initialBackoff = 2 * time.Minute
	maxBackoff     = time.Hour
)

// agentBackoffs returns the agents to skip for the next attempt of a step.
func agentBackoffs(s *ci.StepRun, session func(ci.AgentID) uint64) (all []Pass) {
	times := map[ci.AgentID]int{}
	for _, a := range s.Attempts {
		if a.Generation != s.Generation || a.State != ci.AttemptUnaccepted {
			continue
		}
		if times[a.Agent]++; times[a.Agent] < 2 {
			continue
		}
		backoff := maxBackoff
		if n := times[a.Agent] - 2; n < 3 {
			backoff = min(initialBackoff<<(2*n), maxBackoff)
		}
		all = slices.DeleteFunc(all, func(p Pass) bool { return p.Agent == a.Agent })
		all = append(all, Pass{Agent: a.Agent, Session: session(a.Agent), Until: a.AssignedAt.Add(backoff)})
	}
	return all
}

// inBackoff reports whether the step must skip the host. If so, it requests a pass for when the backoff ends.
func (f *Fleet) inBackoff(n *Need, h *Host) bool {
	for _, p := range n.Passes {
		if p.Agent == h.Agent.ID && p.Session == h.Agent.Incarnation && p.Until > f.now {
			f.wakeAt(p.Until)
			return true
		}
	}
	return false
}

package scheduler

import (
	"fmt"
	"slices"
	"strings"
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

// backoffRule refuses an agent that is in one of the step's backoffs, and requests a pass for when that ends.
type backoffRule struct{}

func (backoffRule) key(n *Need) string {
	var key strings.Builder
	for _, p := range n.Passes {
		fmt.Fprintf(&key, "%s until %d,", p.Agent, p.Until)
	}
	return key.String()
}

func (backoffRule) refuses(f *Fleet, n *Need, h *Host) bool {
	for _, p := range n.Passes {
		if p.Agent == h.Agent.ID && p.Session == h.Agent.Incarnation && p.Until > f.now {
			f.wakeAt(p.Until)
			return true
		}
	}
	return false
}

func (backoffRule) explain(s *survey, h *Host) WhyNot {
	return WhyNot{
		Code:    ci.WaitUnanswered,
		Message: fmt.Sprintf("agent %s is connected, but does not respond to the assignment: check its log, and restart it", h.Agent.Name),
		Detail:  s.share(backoffRule{}) + " do not answer",
	}
}

// A backoff expires without any change to the host.
func (backoffRule) unchanged(_, next *request) bool { return len(next.Passes) == 0 }

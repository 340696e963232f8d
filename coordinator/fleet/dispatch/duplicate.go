package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
)

// Two processes can share an agent identity if a host image or a data directory was copied. Exactly one must
// survive, or they would keep taking the session from each other. When a new process registers, the
// coordinator probes the process that holds the session:
//   - If the holder responds, the new process is refused and exits.
//   - Otherwise the new process gets the session. If the old holder reconnects, it finds its session replaced
//     and exits.
//
// A normal restart finds no holder, because the old process's connection closed when it exited.

// FieldIdentity is the field of the error that refuses a second process with the same agent identity.
const FieldIdentity = "identity"

// probeTimeout is how long the holder has to respond to a probe. It responds from memory.
const probeTimeout = 2 * time.Second

// checkDuplicate refuses a newly started process if the agent's previous process is still alive.
func (s *Service) checkDuplicate(ctx context.Context, a *ci.Agent, started bool) error {
	old := s.cfg.Store.View().Agent(a.ID)
	if !started || old == nil || old.Instance == a.Instance {
		return nil
	}
	_, err := orders.Probe.Send(ctx, s, a.ID, orders.None{}, probeTimeout)
	if err != nil {
		return ctx.Err()
	}
	refusal := ci.FieldErrorf(ci.Conflict, FieldIdentity,
		"agent %s (%s) runs on host %s and answers, so host %s has a copy of its identity: run it there alone, or give this host one of its own with an empty data directory and `slipway agent join`",
		a.ID, old.Name, state.HostOf(old), state.HostOf(a))
	s.recordConflict(ctx, a.ID, refusal.Error())
	return refusal
}

// recordReplaced records a conflict if err shows that another process has taken the caller's session. After a
// normal restart, the old process would not be alive to call.
func (s *Service) recordReplaced(ctx context.Context, err error) {
	if id, idErr := s.caller(ctx); idErr == nil && fieldOf(err) == FieldIncarnation {
		s.recordConflict(ctx, id, "two processes have the identity of this agent: "+err.Error())
	}
}

// recordNameConflict records a conflict on the agent that owns a name, if err refused that name to another
// agent.
func (s *Service) recordNameConflict(ctx context.Context, a *ci.Agent, err error) {
	if fieldOf(err) != state.FieldName {
		return
	}
	for _, o := range s.cfg.Store.View().Agents() {
		if o.ID != a.ID && o.Name == a.Name {
			s.recordConflict(ctx, o.ID, err.Error())
			return
		}
	}
}

// conflictInterval is the minimum time between recorded conflicts of one agent. A host may restart a refused
// process in a loop.
const conflictInterval = time.Minute

// reportLimiter tracks when this coordinator last reported a recurring problem of each agent.
type reportLimiter struct {
	mu sync.Mutex
	at map[ci.AgentID]time.Time
}

func (t *reportLimiter) allow(id ci.AgentID, interval time.Duration) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.at == nil {
		t.at = map[ci.AgentID]time.Time{}
	}
	if last, ok := t.at[id]; ok && time.Since(last) < interval {
		return false
	}
	t.at[id] = time.Now()
	return true
}

// recordConflict logs an identity conflict and, subject to the rate limit, records it in the state for
// operators.
func (s *Service) recordConflict(ctx context.Context, id ci.AgentID, text string) {
	s.cfg.Log.WarnContext(ctx, "two processes claim the same agent identity", "agent", id, "problem", text)
	if s.conflicts.allow(id, conflictInterval) {
		s.tryPropose(ctx, []state.Op{&state.AgentClash{ID: id, Message: text}})
	}
}

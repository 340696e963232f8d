package dispatch

import (
	"context"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// minGrace is the minimum grace period that a new leader gives every agent.
const minGrace = 10 * time.Second

// forgetAfter is how long a silent agent stays registered. It can rejoin until the state sweeps its node row,
// 7 days later.
const forgetAfter = 14 * 24 * time.Hour

// livenessTracker records, on the monotonic clock, when this leader last received each agent's heartbeat,
// directly or through another member. It is reset for each term, and uses the state's Seen time until an
// agent's first heartbeat. Time during which this process was frozen does not count against agents.
type livenessTracker struct {
	mu         sync.Mutex
	at         map[ci.AgentID]time.Time
	beforeTerm map[ci.AgentID]ci.ClusterTime // upper bound on each agent's last heartbeat before this term
	termStart  time.Time                     // start of the term, moved forward by the time spent frozen
	lastCheck  time.Time
	frozen     time.Duration // in this term
}

func newLivenessTracker() *livenessTracker { return &livenessTracker{at: map[ci.AgentID]time.Time{}} }

func (h *livenessTracker) mark(id ci.AgentID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.at[id] = time.Now()
}

// begin resets the tracker for a new term. A responsive agent's Seen time can be a checkpoint old, so begin
// adds a checkpoint to it. An agent that was already silent gets the grace period instead, to find the new
// leader. The others get that period before they are marked silent.
func (h *livenessTracker) begin(now time.Time, agents []*ci.Agent, checkpoint, grace time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.at, h.beforeTerm = map[ci.AgentID]time.Time{}, map[ci.AgentID]ci.ClusterTime{}
	h.termStart, h.lastCheck, h.frozen = now, now, 0
	for _, a := range agents {
		slack := checkpoint
		if a.Away() {
			slack = grace
		}
		h.beforeTerm[a.ID] = a.Seen.Add(slack)
	}
}

// last returns the time of the agent's last heartbeat in this term (zero if none) and the age of the term. A
// gap of more than freezeThreshold between calls means that the process was frozen and could not receive
// heartbeats.
func (h *livenessTracker) last(id ci.AgentID, now time.Time, freezeThreshold time.Duration) (lastSeen time.Time, term time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.detectFreezeLocked(now, freezeThreshold)
	return h.at[id], now.Sub(h.termStart)
}

func (h *livenessTracker) detectFreezeLocked(now time.Time, freezeThreshold time.Duration) {
	if gap := now.Sub(h.lastCheck); gap > freezeThreshold && !h.lastCheck.IsZero() {
		h.frozen += gap
		h.termStart = h.termStart.Add(gap)
		for id, at := range h.at {
			if at = at.Add(gap); at.After(now) {
				at = now
			}
			h.at[id] = at
		}
	}
	h.lastCheck = now
}

// inherited returns the assumed time of the last heartbeat of an agent that has sent none in this term. It
// returns 0 if the agent was not registered when the term began.
func (h *livenessTracker) inherited(id ci.AgentID) ci.ClusterTime {
	h.mu.Lock()
	defer h.mu.Unlock()
	seen, ok := h.beforeTerm[id]
	if !ok {
		return 0
	}
	return seen.Add(h.frozen)
}

// grace returns how long a new leader waits for an agent's first heartbeat before marking it silent. Agents
// need that time to find the leader. Only a silent agent can lose its attempts.
func (s *Service) grace() time.Duration { return max(s.cfg.SuspectAfter, minGrace) }

// checkInterval returns the time between liveness checks.
func (s *Service) checkInterval() time.Duration { return min(time.Second, s.cfg.SuspectAfter/10) }

// freezeThreshold returns the gap between checks above which the process must have been frozen.
func (s *Service) freezeThreshold() time.Duration { return 2*time.Second + 2*s.checkInterval() }

// BeginTerm must be called once when this node becomes the leader, before any liveness check.
func (s *Service) BeginTerm() {
	s.liveness.begin(time.Now(), s.cfg.Store.View().Agents(), s.cfg.Checkpoint, s.grace())
}

// Heard returns the time from which this leader measures an agent's silence. The state's Seen time takes
// precedence if it is later.
//
// The result is never earlier than the agent's last acknowledged heartbeat. Otherwise the agent's attempts
// could be declared lost before it has finished fencing itself.
func (s *Service) Heard(id ci.AgentID) ci.ClusterTime {
	now := time.Now()
	lastSeen, _ := s.liveness.last(id, now, s.freezeThreshold())
	if !lastSeen.IsZero() {
		return s.cfg.Now().Add(-now.Sub(lastSeen))
	}
	return s.liveness.inherited(id)
}

// Reachable reports whether an agent is known to have a connection. It is false only during a new leader's
// grace period, for an agent that has sent no heartbeat yet: its coordinator may be the one that failed.
func (s *Service) Reachable(id ci.AgentID) bool {
	lastSeen, term := s.liveness.last(id, time.Now(), s.freezeThreshold())
	return !lastSeen.IsZero() || term >= s.grace() || s.liveness.inherited(id) == 0 || s.hub.stream(id) != nil
}

// Liveness runs on the leader until ctx ends. It marks an agent silent after SuspectAfter without a
// heartbeat, clears the mark when heartbeats resume, and deregisters the agent after forgetAfter. It also
// enforces drain deadlines.
//
// It never declares an attempt lost. The engine does that, after lost_after.
func (s *Service) Liveness(ctx context.Context) error {
	return lifecycle.Every(ctx, s.checkInterval(), func() {
		s.tryPropose(ctx, s.livenessOps(time.Now()))
	})
}

// livenessOps returns the ops that bring the agents' states in line with the heartbeats received.
func (s *Service) livenessOps(now time.Time) (ops []state.Op) {
	for _, a := range s.cfg.Store.View().Agents() {
		if a.State == ci.AgentGone {
			continue
		}
		lastSeen, term := s.liveness.last(a.ID, now, s.freezeThreshold())
		silence := now.Sub(lastSeen)
		switch silent := a.State == ci.AgentSilent; {
		case silent && !lastSeen.IsZero() && silence < s.cfg.SuspectAfter:
			ops = append(ops, &state.AgentHeard{ID: a.ID})
		case silent && s.cfg.Now().Sub(a.Seen) >= forgetAfter && len(s.cfg.Store.View().AttemptsOf(a.ID)) == 0:
			ops = append(ops, &state.LeaveAgent{ID: a.ID})
		case silent:
		case !lastSeen.IsZero() && silence >= s.cfg.SuspectAfter:
			ops = append(ops, &state.AgentSilent{ID: a.ID, Heard: s.cfg.Now().Add(-silence)})
		case lastSeen.IsZero() && term >= s.grace() && s.cfg.Now().Sub(a.Seen) >= s.cfg.SuspectAfter:
			ops = append(ops, &state.AgentSilent{ID: a.ID})
		}
		ops = append(ops, s.drainDeadlineOps(a)...)
	}
	return ops
}

// drainDeadlineOps returns the ops that cancel an agent's attempts once its drain deadline has passed. The
// engine then applies the steps' retry rules.
func (s *Service) drainDeadlineOps(a *ci.Agent) (ops []state.Op) {
	if a.Drain == nil || a.Drain.Deadline == 0 || s.cfg.Now() < a.Drain.Deadline {
		return nil
	}
	v := s.cfg.Store.View()
	for _, ref := range v.AttemptsOf(a.ID) {
		if _, at := resolveAttempt(v, ref); at != nil && at.Want == ci.WantRun && at.Outcome == 0 {
			ops = append(ops, &state.WantAttempt{Run: ref.Run, Step: ref.Step, Attempt: ref.Attempt, Want: ci.WantCancel, Reason: ci.ReasonAgentShutdown})
		}
	}
	return ops
}

// tryPropose proposes ops and logs failures. The next liveness check computes its failed ops again.
func (s *Service) tryPropose(ctx context.Context, ops []state.Op) {
	if len(ops) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, commitTimeout)
	defer cancel()
	for i, err := range s.proposeAll(ctx, ops) {
		if err != nil && ctx.Err() == nil {
			s.cfg.Log.WarnContext(ctx, "cannot record agent liveness", "op", ops[i].Name(), "error", err)
		}
	}
}

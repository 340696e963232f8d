package scheduler

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Store is the replicated state as the scheduler reads it.
type Store interface {
	View() *state.View
	Watch() *state.Watcher
}

// Deps holds the dependencies of a Scheduler.
type Deps struct {
	Store    Store
	Proposer state.Proposer
	Now      func() ci.ClusterTime // the leader's running cluster time
	Log      *slog.Logger
	// Reachable reports whether an agent is known to have a connection. Such agents are
	// preferred. It is optional.
	Reachable func(ci.AgentID) bool
}

// Scheduler assigns waiting steps to agents. Every member maintains the index of waiting steps (Follow), and
// the leader places them (Run). Only the leader knows why a step waits.
type Scheduler struct {
	deps   Deps
	passed chan struct{}

	mu      sync.Mutex
	planner *planner
	watch   *state.Watcher // the changes that planner has not read; nil unless Follow or Run is active
	refs    int            // reference count of planner and watch
	leading bool
}

// New returns a scheduler that does nothing until Follow or Run.
func New(deps Deps) *Scheduler { return &Scheduler{deps: deps, passed: make(chan struct{}, 1)} }

const (
	// maxInFlight limits concurrent assignment proposals, which are batched into log entries.
	maxInFlight = 256
	// followInterval is how often a follower updates its index. It never reads an attempt that was queued and
	// placed in between.
	followInterval = 250 * time.Millisecond
)

// acquire takes a reference to the planner, and creates it if necessary. The last release discards it.
func (s *Scheduler) acquire() (w *state.Watcher, release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.refs++; s.refs == 1 {
		s.planner, s.watch = newPlanner(), s.deps.Store.Watch()
		s.planner.session = s.session
		s.planner.caches.loadRecent(s.deps.Store.View())
	}
	return s.watch, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.refs--; s.refs == 0 {
			s.watch.Close()
			s.planner, s.watch = nil, nil
		}
	}
}

// Follow keeps the index of waiting steps current until ctx ends, so that Run does not have to
// read the queue when this member becomes the leader.
func (s *Scheduler) Follow(ctx context.Context) error {
	w, release := s.acquire()
	defer release()
	tick := time.NewTicker(followInterval)
	defer tick.Stop()
	for {
		s.mu.Lock()
		if !s.leading {
			changed := w.Changed()
			s.planner.follow(s.deps.Store.View(), changed)
		}
		s.mu.Unlock()
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// Run schedules until ctx ends. It wakes when the state changes or a backoff expires; it never polls. Without
// Follow, it first reads all active runs.
func (s *Scheduler) Run(ctx context.Context) error {
	w, release := s.acquire()
	defer release()
	s.mu.Lock()
	s.leading = true
	s.planner.lead(s.deps.Store.View(), s.deps.Log, s.deps.Reachable)
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.leading = false
		s.planner.resign()
	}()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-w.C():
		case <-timer.C:
		}
		changed := w.Changed()
		view := s.deps.Store.View()
		s.mu.Lock()
		t := s.planner
		t.sync(view, changed)
		now := s.deps.Now()
		wait := t.enqueueReady(now)
		placed, next := t.pass(view, now)
		s.mu.Unlock()
		if next > 0 {
			wait = min(wait, max(next.Sub(now), time.Millisecond))
		}
		if !s.assign(ctx, placed) {
			wait = min(wait, retryAfter)
		}
		timer.Reset(wait)
		select {
		case s.passed <- struct{}{}:
		default:
		}
	}
}

func (s *Scheduler) session(id ci.AgentID) uint64 {
	if a := s.deps.Store.View().Agent(id); a != nil {
		return a.Incarnation
	}
	return 0
}

// retryAfter is the pause after an assignment whose outcome is unknown.
const retryAfter = 200 * time.Millisecond

// assign proposes the placements and reports whether all succeeded. After an error it reads the run again: a
// rejected attempt has changed since the pass, and a proposal with an unknown outcome may have been applied.
func (s *Scheduler) assign(ctx context.Context, placed []*state.AssignAttempt) bool {
	var g errgroup.Group
	g.SetLimit(maxInFlight)
	for _, op := range placed {
		g.Go(func() error {
			_, err := s.deps.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
			if err == nil {
				return nil
			}
			s.deps.Log.Debug("cannot commit an assignment", "run", op.Run, "step", op.Step, "error", err)
			s.mu.Lock()
			s.planner.resync(s.deps.Store.View(), op.Run)
			s.mu.Unlock()
			return err
		})
	}
	return g.Wait() == nil
}

// Why returns the reason why a queued step has no agent yet. It returns false if the step is not waiting for
// an agent or this member is not the leader.
func (s *Scheduler) Why(run ci.RunID, step string) (ci.WaitReason, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leading {
		return ci.WaitReason{}, false
	}
	w := s.planner.byStep[stepKey{run, step}]
	if w == nil {
		return ci.WaitReason{}, false
	}
	return s.planner.reason(s.deps.Store.View(), w), true
}

// Wait is a queue and a reason for which steps wait in it.
type Wait struct {
	Queue string
	Code  ci.WaitCode
}

// Backlog counts the steps that wait for an agent. It is nil unless this member leads.
func (s *Scheduler) Backlog() map[Wait]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leading {
		return nil
	}
	return s.planner.backlog(s.deps.Store.View())
}

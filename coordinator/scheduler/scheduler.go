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

// Deps is what a Scheduler works with.
type Deps struct {
	Store    Store
	Proposer state.Proposer
	Now      func() ci.ClusterTime // the leader's running cluster time
	Log      *slog.Logger
	// Reachable reports whether an agent is known to have a connection. Such agents are
	// preferred. It is optional.
	Reachable func(ci.AgentID) bool
}

// Scheduler gives waiting steps to agents. Every member keeps the index of waiting steps
// (Follow), and the leader places them (Run). Only the leader knows why a step waits.
type Scheduler struct {
	deps Deps

	mu      sync.Mutex
	term    *term
	watch   *state.Watcher // the changes that term has not read; nil unless Follow or Run is active
	users   int            // of watch
	leading bool
}

// New returns a scheduler that does nothing until Follow or Run.
func New(deps Deps) *Scheduler { return &Scheduler{deps: deps} }

const (
	// maxInFlight bounds the assignments proposed at once; they share log entries.
	maxInFlight = 256
	// followEvery is how often a follower updates its index. It never reads an attempt that was
	// queued and placed in between.
	followEvery = 250 * time.Millisecond
)

// open creates the index unless it exists. The last release discards it.
func (s *Scheduler) open() (w *state.Watcher, release func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users++; s.users == 1 {
		s.term, s.watch = newTerm(), s.deps.Store.Watch()
		s.term.session = s.session
		s.term.caches.recall(s.deps.Store.View())
	}
	return s.watch, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.users--; s.users == 0 {
			s.watch.Close()
			s.term, s.watch = nil, nil
		}
	}
}

// Follow keeps the index of waiting steps current until ctx ends, so that Run does not have to
// read the queue when this member becomes the leader.
func (s *Scheduler) Follow(ctx context.Context) error {
	w, release := s.open()
	defer release()
	tick := time.NewTicker(followEvery)
	defer tick.Stop()
	for {
		s.mu.Lock()
		if !s.leading {
			changed := w.Changed()
			s.term.follow(s.deps.Store.View(), changed)
		}
		s.mu.Unlock()
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// Run schedules until ctx ends. It wakes when the state changes and when a
// pause of a retry is over; it never polls. Without Follow, it first reads all active runs.
func (s *Scheduler) Run(ctx context.Context) error {
	w, release := s.open()
	defer release()
	s.mu.Lock()
	s.leading = true
	s.term.lead(s.deps.Store.View(), s.deps.Log, s.deps.Reachable)
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.leading = false
		s.term.resign()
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
		t := s.term
		t.learn(view, changed)
		now := s.deps.Now()
		wait := t.ready(now)
		placed, next := t.pass(view, now)
		s.mu.Unlock()
		if next > 0 {
			wait = min(wait, max(next.Sub(now), time.Millisecond))
		}
		if !s.assign(ctx, placed) {
			wait = min(wait, retryAfter)
		}
		timer.Reset(wait)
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

// assign proposes the placements and reports whether each was answered. One
// that the state refuses has changed meanwhile, and one whose outcome is unknown
// may have been applied: either way its run is looked at anew.
func (s *Scheduler) assign(ctx context.Context, placed []*state.AssignAttempt) bool {
	var g errgroup.Group
	g.SetLimit(maxInFlight)
	for _, op := range placed {
		g.Go(func() error {
			_, err := s.deps.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
			if err == nil {
				return nil
			}
			s.deps.Log.Debug("an assignment did not go through", "run", op.Run, "step", op.Step, "error", err)
			s.mu.Lock()
			s.term.relearn(s.deps.Store.View(), op.Run)
			s.mu.Unlock()
			return err
		})
	}
	return g.Wait() == nil
}

// Why says why a queued step has no agent yet; false when it is not waiting for
// one, or this member does not lead.
func (s *Scheduler) Why(run ci.RunID, step string) (ci.WaitReason, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leading {
		return ci.WaitReason{}, false
	}
	w := s.term.byStep[stepKey{run, step}]
	if w == nil {
		return ci.WaitReason{}, false
	}
	return s.term.reason(s.deps.Store.View(), w), true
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
	return s.term.backlog(s.deps.Store.View())
}

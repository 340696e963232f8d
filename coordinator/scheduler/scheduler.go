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
}

// Scheduler gives waiting steps to agents. Its loop lives in a leader's term;
// what it knows of reasons is the leader's alone.
type Scheduler struct {
	deps Deps

	mu   sync.Mutex
	term *term // nil while not leading
}

// New returns a scheduler that does nothing until Run.
func New(deps Deps) *Scheduler { return &Scheduler{deps: deps} }

// maxInFlight bounds the assignments proposed at once; they share log entries.
const maxInFlight = 256

// Run schedules until ctx ends. It wakes when the state changes and when a
// pause of a retry is over; it never polls.
func (s *Scheduler) Run(ctx context.Context) error {
	w := s.deps.Store.Watch()
	defer w.Close()
	t := newTerm()
	t.session, t.log = s.session, s.deps.Log
	t.caches.recall(s.deps.Store.View())
	s.mu.Lock()
	s.term = t
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		s.term = nil
		s.mu.Unlock()
	}()
	timer := time.NewTimer(time.Hour)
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
	if s.term == nil {
		return ci.WaitReason{}, false
	}
	w := s.term.byStep[stepKey{run, step}]
	if w == nil {
		return ci.WaitReason{}, false
	}
	return s.term.reason(s.deps.Store.View(), w), true
}

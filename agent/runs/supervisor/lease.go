package supervisor

import (
	"context"
	"fmt"
	"path/filepath"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A step with on_disconnect: stop has a lease: a file with the deadline at which the step's init stops it,
// even if the agent is down. Each acknowledged heartbeat extends the deadline to the heartbeat's send time
// plus Fencing.SelfFence. When the lease expires:
//
//   - The init sends SIGTERM, then SIGKILL after the grace period, and records the exit as `fenced`.
//   - The agent, if it is running, waits for that exit, and stops the step itself if none comes.
//
// All times use the host's boot clock, which cannot be set.

// leases holds the state that the leases of all attempts share.
type leases struct {
	mu      sync.Mutex
	fencing ci.Fencing
	acked   time.Duration // send time of the last acknowledged heartbeat; 0 before the first
	wakeup  chan struct{} // capacity 1
}

func newLeases() *leases {
	return &leases{fencing: ci.Fencing{}.WithDefaults(), wakeup: make(chan struct{}, 1)}
}

// expiry returns the deadline that the last acknowledged heartbeat allows, or 0 if there was none.
func (l *leases) expiry() (deadline, grace time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.acked == 0 {
		return 0, l.fencing.Grace
	}
	return l.acked + l.fencing.SelfFence, l.fencing.Grace
}

func (l *leases) wake() {
	select {
	case l.wakeup <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// Fencing sets the lease duration and the grace period, as given by the coordinators, for steps with
// on_disconnect: stop. It changes nothing unless both are positive.
func (s *Supervisor) Fencing(after, grace time.Duration) {
	s.leases.mu.Lock()
	defer s.leases.mu.Unlock()
	if after > 0 && grace > 0 {
		s.leases.fencing.SelfFence, s.leases.fencing.Grace = after, grace
	}
}

// Acked records that a coordinator has acknowledged a heartbeat. sent is the heartbeat's send time by
// Deps.Boottime.
func (s *Supervisor) Acked(sent time.Duration) {
	s.leases.mu.Lock()
	s.leases.acked = max(s.leases.acked, sent)
	s.leases.mu.Unlock()
	s.leases.wake()
}

// maintainLeases renews leases and detects their expiry until ctx ends.
func (s *Supervisor) maintainLeases(ctx context.Context) {
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	for {
		wait := time.Hour
		s.mu.Lock()
		workers := make([]*worker, 0, len(s.workers))
		for _, w := range s.workers {
			workers = append(workers, w)
		}
		s.mu.Unlock()
		for _, w := range workers {
			if left, ok := w.maintainLease(); ok {
				wait = min(wait, max(left, 0))
			}
		}
		timer.Reset(wait)
		select {
		case <-ctx.Done():
			return
		case <-s.leases.wakeup:
		case <-timer.C:
		case s.pulse <- struct{}{}:
		}
	}
}

// Pulse is a liveness check. It returns once the lease loop has visited every attempt, which shows that the
// supervisor is not hung, or when ctx ends.
func (s *Supervisor) Pulse(ctx context.Context) {
	select {
	case <-s.pulse:
	case <-ctx.Done():
	}
}

// lease is the lease of one attempt.
type lease struct {
	mu       sync.Mutex
	held     bool
	deadline time.Duration
	expired  chan struct{} // closed on expiry; nil unless the step may be running
}

func (w *worker) leased() bool {
	return w.entry.Assignment.Step.OnDisconnect == ci.DisconnectStop
}

func (w *worker) leaseDir() string { return filepath.Join(w.dir(), "lease") }

// acquireLease creates the lease, or adopts the one that an earlier agent process wrote.
func (w *worker) acquireLease() error {
	old, _, err := stepinit.ReadLease(w.leaseDir())
	if err != nil {
		w.logger.Warn("cannot read a step's lease; recreating it", "error", err)
	}
	w.lease.mu.Lock()
	w.lease.held, w.lease.deadline = true, old.Deadline
	w.lease.mu.Unlock()
	return w.renewLease()
}

// renewLease extends the lease to the deadline that the last acknowledged heartbeat allows.
func (w *worker) renewLease() error {
	deadline, grace := w.sup.leases.expiry()
	w.lease.mu.Lock()
	defer w.lease.mu.Unlock()
	if !w.lease.held || deadline <= w.lease.deadline && w.lease.deadline > 0 {
		return nil
	}
	if err := stepinit.WriteLease(w.leaseDir(), stepinit.Lease{Deadline: deadline, Grace: grace}); err != nil {
		return fmt.Errorf("cannot renew the lease of the step: %w", err)
	}
	w.lease.deadline = deadline
	return nil
}

// releaseLease stops renewing and watching the lease.
func (w *worker) releaseLease() {
	w.lease.mu.Lock()
	defer w.lease.mu.Unlock()
	w.lease.held, w.lease.expired = false, nil
}

// maintainLease renews the lease, and notifies the worker if it has expired. It returns the remaining time,
// or false if the lease has expired or is not being watched.
func (w *worker) maintainLease() (left time.Duration, ok bool) {
	if err := w.renewLease(); err != nil {
		// The previous deadline still applies, for both the init and the agent.
		w.logger.Warn("cannot renew a step's lease", "error", err)
	}
	w.lease.mu.Lock()
	defer w.lease.mu.Unlock()
	if w.lease.expired == nil {
		return 0, false
	}
	left = w.lease.deadline - w.sup.deps.Boottime()
	if left <= 0 {
		close(w.lease.expired)
		w.lease.expired = nil
		return 0, false
	}
	return left, true
}

// beginLease waits for a recently acknowledged heartbeat, then creates the lease of a step that is about to
// start. The lease must not exist during preparation: if it expired there, the gateway would consider the
// step ended and block its Docker socket.
func (w *worker) beginLease(ctx context.Context) error {
	if !w.leased() {
		return nil
	}
	err := w.sup.retryForever(ctx, "begin the lease of attempt "+string(w.id), func() error {
		if deadline, _ := w.sup.leases.expiry(); deadline <= w.sup.deps.Boottime() {
			return ci.Errorf(ci.Unavailable, "no coordinator has acknowledged a heartbeat lately")
		}
		return nil
	})
	if err != nil {
		return err
	}
	return w.acquireLease()
}

// watchLease returns a channel that is closed when the lease expires, or nil for a step without one.
func (w *worker) watchLease() <-chan struct{} {
	if !w.leased() {
		return nil
	}
	expired := make(chan struct{})
	w.lease.mu.Lock()
	w.lease.expired = expired
	w.lease.mu.Unlock()
	w.sup.leases.wake()
	return expired
}

// awaitFenced waits for the init to stop a step whose lease has expired, and returns the exit. A step that
// had already exited thus keeps its own result. If there is no init or it does not act in time, awaitFenced
// returns a verdict, and the agent stops the step.
func (m *monitor) awaitFenced(ctx context.Context) (*Outcome, *runtime.Exit) {
	w := m.w
	_, grace := w.sup.leases.expiry()
	w.logger.Warn("stopping a step: no coordinator has acknowledged a heartbeat for too long")
	if w.executor() == ci.ExecutorProcess || w.entry.Handle.Record != "" {
		timer := time.NewTimer(grace + initStopMargin)
		defer timer.Stop()
		select {
		case exit := <-m.exit:
			return nil, &exit
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return &Outcome{State: ci.AttemptLost, Reason: ci.ReasonSelfFenced, Message: runtime.FencedText}, nil
}

// initStopMargin is how long an init may take to stop a step, beyond the grace period.
const initStopMargin = time.Second

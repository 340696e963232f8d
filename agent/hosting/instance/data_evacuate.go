package instance

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// shortNotice is the time before a termination below which volumes are backed up before they move.
	shortNotice = 10 * time.Minute
	// closingMargin is the time before a termination that is kept for the last backups.
	closingMargin = 45 * time.Second
	// exitMargin is the time before a termination at which the evacuation ends, unless a volume lacks its last backup.
	exitMargin = 3 * time.Second
	// balancerWait lets load balancers notice the failing health check while the proxy still works.
	balancerWait = 20 * time.Second
	// stallWait is how long an evacuation waits without progress. A replacement host may be booting.
	stallWait = 5 * time.Minute
	// lastBackupWait is how long a closing host waits for the leader's next backup.
	lastBackupWait = 30 * time.Second
	// evacuationLimit bounds the moves, and again the last backups.
	evacuationLimit = 2 * time.Hour
	evacuationPoll  = 200 * time.Millisecond
)

// departure is how far the termination of the host is.
type departure struct {
	deadline atomic.Pointer[time.Time] // nil while it is unknown
	overdue  atomic.Bool               // the notice names a time that had already passed
	leaving  atomic.Bool
	closing  atomic.Bool
}

// within reports whether the termination is known to be less than margin away.
func (d *departure) within(margin time.Duration) bool {
	at := d.deadline.Load()
	return at != nil && time.Until(*at) < margin
}

func (d *departure) describe(h *service.Host) {
	h.Leaving = d.leaving.Load()
	h.ShortNotice = h.Leaving && (d.within(shortNotice) || d.overdue.Load())
	h.Closing = d.closing.Load()
}

// SetDeadline tells Evacuate when the host will be terminated. The zero time is ignored.
func (m *Manager) SetDeadline(at time.Time) {
	m.departure.setDeadline(at)
	signal(m.changed)
}

// setDeadline takes a time in the past as a short notice of unknown length, because the host is evidently still running.
func (d *departure) setDeadline(at time.Time) {
	switch {
	case at.IsZero():
	case at.Before(time.Now()):
		d.overdue.Store(true)
	default:
		d.deadline.Store(&at)
	}
}

// Remainder is what an evacuation has not moved.
type Remainder struct {
	// Instances counts the containers without volumes.
	Instances int
	// Volumes counts the volumes, and Unsaved those of them without a last backup.
	Volumes, Unsaved int
}

// Evacuate has the coordinators move the host's instances and volumes, and back up the volumes that do not
// move in time. Those backups stop their services, so without a deadline they wait until stepsEnded returns true.
func (m *Manager) Evacuate(ctx context.Context, stepsEnded func() bool) Remainder {
	if !m.router.wanted() && len(m.currentVolumes()) == 0 {
		return Remainder{}
	}
	e := &evacuation{departure: &m.departure, observe: m.observeEvacuation, stepsEnded: stepsEnded}
	e.report = func() {
		signal(m.changed)
		signal(m.router.dirty)
	}
	return e.run(ctx)
}

// evacuation waits for the coordinators to empty a host.
type evacuation struct {
	*departure
	// observe returns what remains, and whether a transfer runs.
	observe    func() (_ Remainder, transferring bool)
	stepsEnded func() bool
	report     func()
}

func (e *evacuation) run(ctx context.Context) Remainder {
	began := time.Now()
	progressed := began
	var closed time.Time
	var last Remainder
	for {
		now := time.Now()
		left, transferring := e.observe()
		if transferring || left != last {
			progressed = now
		}
		last = left
		idle := now.Sub(progressed)
		gaveUp := e.stepsEnded() && (idle > stallWait || now.Sub(began) > evacuationLimit)
		if closed.IsZero() && left.Volumes > 0 && (gaveUp || e.within(closingMargin)) {
			closed = now
			progressed = now
			idle = 0
			e.closing.Store(true)
			e.report()
		}
		// After the decision above, so that no time goes to a move that has no chance.
		if !e.leaving.Swap(true) {
			e.report()
		}
		done := left == Remainder{} || gaveUp
		if !closed.IsZero() {
			saved := (left.Unsaved == 0 && !transferring) || idle > lastBackupWait || now.Sub(closed) > evacuationLimit
			mayStillMove := left.Instances > 0 && e.within(closingMargin)
			done = saved && !mayStillMove
		}
		done = done && now.Sub(began) >= balancerWait
		// A host often outlasts its deadline, and an exit would abort the backup.
		outOfTime := e.within(exitMargin) && left.Unsaved == 0
		if done || outOfTime || !retry.Pause(ctx, evacuationPoll) {
			return left
		}
	}
}

func (m *Manager) observeEvacuation() (left Remainder, transferring bool) {
	for _, w := range m.all() {
		rec := w.snapshot()
		ended := rec.Status.State == service.StateStopped || rec.Status.State == service.StateCompleted
		if a := &rec.Assignment; len(a.Volumes) == 0 && a.Want != service.WantKeep && !ended {
			left.Instances++
		}
	}
	saved := m.transfers.lastBackups()
	for _, id := range m.currentVolumes() {
		left.Volumes++
		if !slices.Contains(saved, id) {
			left.Unsaved++
		}
	}
	transferring = m.transfers.any(func(t *transfer) bool { return t.job.Kind != service.TransferWAL })
	return left, transferring
}

// currentVolumes returns the IDs of the volumes that are in service.
func (m *Manager) currentVolumes() (ids []string) {
	present, _ := m.volumes.report()
	for _, v := range present {
		if v.Mark.Generation != 0 && !v.Mark.Retired {
			ids = append(ids, v.ID)
		}
	}
	return ids
}

// resultWait is how long the leader must have stopped asking about a finished backup. It asks until it has recorded the result.
const resultWait = 3 * time.Second

// lastBackups returns the IDs of the volumes whose last backup has succeeded.
func (ts *transfers) lastBackups() (ids []string) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	for _, t := range ts.all {
		recorded := t.ended() && t.err == nil && time.Since(*t.ordered.Load()) > resultWait
		if t.job.Last && recorded {
			ids = append(ids, t.job.Volume.ID)
		}
	}
	return ids
}

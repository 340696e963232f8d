package usage

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/base/median"
	"github.com/slipway-ci/slipway/shared/ci"
)

// waitPeriods is the number of periods in Waits.
const waitPeriods = 60

// Waits collects recent waits for an agent, at a finer resolution than the daily summaries.
type Waits struct {
	start, now time.Time
	period     time.Duration
	waits      [waitPeriods][]time.Duration
}

// WaitPeriod describes the waits that ended in one period.
type WaitPeriod struct {
	Start           time.Time
	Attempts        int
	Median, Longest time.Duration
}

// NewWaits covers the span that ends with the period of now.
func NewWaits(now time.Time, span time.Duration) *Waits {
	period := span / waitPeriods
	return &Waits{start: now.Truncate(period).Add(period - span), now: now, period: period}
}

// Add counts each wait of a run in the period in which it ended. One that has not ended counts in the last
// period, so that a stalled queue does not look idle.
func (w *Waits) Add(r *ci.Run) {
	for _, s := range r.Steps {
		for _, a := range s.Attempts {
			wait, end := waitOf(a, w.now)
			if a.Reused != nil || end.Before(w.start) {
				continue
			}
			i := min(int(end.Sub(w.start)/w.period), waitPeriods-1)
			w.waits[i] = append(w.waits[i], wait)
		}
	}
}

// waitOf returns an attempt's time in the queue without its backoff, and when it left the queue.
func waitOf(a *ci.Attempt, now time.Time) (wait time.Duration, end time.Time) {
	end = a.FinishedAt
	if a.Agent != "" {
		end = a.QueuedAt.Add(a.AssignedAt.Sub(a.QueuedSince))
	} else if a.Live() {
		end = now
	}
	backoff := max(0, a.NotBefore.Sub(a.QueuedSince))
	queued := max(0, end.Sub(a.QueuedAt))
	return max(0, queued-backoff), a.QueuedAt.Add(queued)
}

// Periods returns every period, oldest first.
func (w *Waits) Periods() []WaitPeriod {
	periods := make([]WaitPeriod, waitPeriods)
	for i, waits := range w.waits {
		periods[i] = WaitPeriod{Start: w.start.Add(time.Duration(i) * w.period), Attempts: len(waits)}
		if len(waits) == 0 {
			continue
		}
		periods[i].Median = median.Of(waits)
		periods[i].Longest = slices.Max(waits)
	}
	return periods
}

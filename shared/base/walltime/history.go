package walltime

import (
	"cmp"
	"slices"
	"time"
)

const (
	// SettleTime is how long a clock that has jumped forward must hold before the skipped time counts as elapsed.
	// Until then, the jump can be a fault as well as an outage.
	SettleTime = time.Hour

	maxSteps = 32
)

// History records the steps of a wall clock, measured against a clock that cannot be set. It is immutable.
// The zero value records nothing, and takes every time as it is.
type History struct {
	// interval is the longest time between two readings while the clock is right.
	interval time.Duration
	// first and last are the earliest and latest wall readings. steady is the other clock at the latest.
	first, last time.Time
	steady      time.Duration
	steps       []step // oldest first
}

// step is a change of the wall clock that the steady clock did not follow.
type step struct {
	from, to time.Time
	steady   time.Duration
}

func (s step) size() time.Duration { return s.to.Sub(s.from) }

// NewHistory returns an empty history of a clock that is read at least once in each interval.
func NewHistory(interval time.Duration) History { return History{interval: interval} }

// Cleared returns the history without its readings.
func (h History) Cleared() History { return NewHistory(h.interval) }

// Observe returns the history with another reading of both clocks, and by how much the wall clock was stepped, or 0.
func (h History) Observe(wall time.Time, steady time.Duration) (History, time.Duration) {
	if h.interval == 0 || wall.IsZero() {
		return h, 0
	}
	wall = wall.Round(0)
	if h.last.IsZero() {
		return History{interval: h.interval, first: wall, last: wall, steady: steady}, 0
	}
	s := step{from: h.last.Add(steady - h.steady), to: wall, steady: steady}
	h.last = wall
	h.steady = steady
	if s.size().Abs() <= Tolerance {
		return h, 0
	}
	if len(h.steps) == maxSteps {
		h.first = h.steps[0].to
		h.steps = h.steps[1:]
	}
	h.steps = append(slices.Clip(h.steps), s)
	return h, s.size()
}

// at adds a step that has happened since the last reading.
func (h History) at(now time.Time) History {
	gap := now.Round(0).Sub(h.last)
	h, _ = h.Observe(now, h.steady+min(max(gap, 0), h.interval))
	return h
}

func (h History) settled(s step) bool { return h.steady-s.steady >= SettleTime }

// Settled returns the current time without the forward jumps of the last SettleTime. Compare it with a deadline whose
// effect cannot be undone, such as a deletion.
func (h History) Settled(now time.Time) time.Time {
	h = h.at(now)
	var lead time.Duration
	for _, s := range h.steps {
		if !h.settled(s) {
			lead = max(lead+s.size(), 0)
		}
	}
	return now.Add(-lead)
}

// Past returns the time of a past event. If t is in the future, it returns when the event took place by the current
// clock, or the latest possible time if the history does not show that.
func (h History) Past(t, now time.Time) time.Time {
	if h.last.IsZero() || !Future(t, now) {
		return t
	}
	h = h.at(now)
	var shift time.Duration
	var latest time.Time
	for i, s := range slices.Backward(h.steps) {
		shift += s.size()
		if t.After(s.from.Add(Tolerance)) {
			continue
		}
		if i == 0 || !t.Before(h.steps[i-1].to.Add(-Tolerance)) {
			return earlier(t.Add(shift), now)
		}
		latest = cmp.Or(latest, s.from.Add(shift)) // the clock never showed t, so it was computed from another time
	}
	return earlier(cmp.Or(latest, h.first.Add(shift)), now)
}

// Later reports whether one event took place after another, also if the clock has been set back between them.
func (h History) Later(a, b time.Time) bool { return h.Past(a, h.last).After(h.Past(b, h.last)) }

// Start returns when a period that was stored as beginning at t began by the current clock. Unlike Past, it also
// leaves out the forward jumps of the last SettleTime, so a wrong clock neither shortens nor extends the period.
func (h History) Start(t, now time.Time) time.Time {
	if t.IsZero() || Future(t, now) {
		return h.Past(t, now)
	}
	h = h.at(now)
	var shift time.Duration
	end := now
	for _, s := range slices.Backward(h.steps) {
		isAfterStep := !t.Before(s.to.Add(-Tolerance)) && !t.After(end.Add(Tolerance))
		if isAfterStep || h.settled(s) {
			break
		}
		shift += s.size()
		end = s.from
	}
	if shift <= 0 {
		return t
	}
	return earlier(t.Add(shift), now)
}

// Since returns how long ago Start is.
func (h History) Since(t, now time.Time) time.Duration { return now.Sub(h.Start(t, now)) }

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}

package policy

import (
	"cmp"
	"slices"
	"time"
	_ "time/tzdata" // coordinators in minimal images have no zone database

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// horizonDays is how far ahead the next change of a recurring window is searched for.
const horizonDays = 370

// never stands for the end of an unbounded window.
var never = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)

// interval is one occurrence of a window, from start until just before end.
type interval struct {
	start, end time.Time
	reason     string
	zone       *time.Location
}

// occurrences returns the occurrences of the windows that end after now, by start.
func occurrences(windows []policy.Window, now time.Time) ([]interval, error) {
	var list []interval
	for _, w := range windows {
		zone, err := time.LoadLocation(w.Zone)
		if err != nil {
			return nil, err
		}
		last := w.To
		if last.IsZero() {
			last = never
		}
		add := func(start, end time.Time) {
			if start.Before(w.From) {
				start = w.From
			}
			if end.After(last) {
				end = last
			}
			if end.After(now) && end.After(start) {
				list = append(list, interval{start, end, w.Reason, zone})
			}
		}
		r := w.Recurs
		if r == nil {
			add(w.From, last)
			continue
		}
		end := r.End
		if end <= r.Start {
			end += 24 * 60
		}
		// Days are counted in UTC, where each has 24 hours. Yesterday's occurrence may still be open.
		y, m, d := now.In(zone).Date()
		for i := -1; i <= horizonDays+1; i++ {
			if selects(r, time.Date(y, m, d+i, 0, 0, 0, 0, time.UTC)) {
				add(time.Date(y, m, d+i, 0, r.Start, 0, 0, zone), time.Date(y, m, d+i, 0, end, 0, 0, zone))
			}
		}
	}
	slices.SortStableFunc(list, func(a, b interval) int { return a.start.Compare(b.start) })
	return list, nil
}

func selects(r *policy.Recurrence, day time.Time) bool {
	y, m, d := day.Date()
	fromEnd := d - time.Date(y, m+1, 0, 0, 0, 0, 0, time.UTC).Day() - 1 // -1 on the last day
	weekday := func(w policy.Weekday) bool {
		return w.Day == day.Weekday() && (w.Nth == 0 || w.Nth == (d+6)/7 || w.Nth == (fromEnd-6)/7)
	}
	return (len(r.Months) == 0 || slices.Contains(r.Months, int(m))) &&
		(len(r.MonthDays) == 0 || slices.Contains(r.MonthDays, d) || slices.Contains(r.MonthDays, fromEnd)) &&
		(len(r.Weekdays) == 0 || slices.ContainsFunc(r.Weekdays, weekday))
}

// position is where a time lies relative to a set of windows.
type position struct {
	inside bool
	// reason is that of the current occurrence, or of the next.
	reason string
	// changes is when inside flips, in the window's zone. It is zero if that is beyond recheck.
	changes, recheck time.Time
}

func locate(windows []policy.Window, now time.Time) (position, error) {
	list, err := occurrences(windows, now)
	var p position
	if slices.ContainsFunc(windows, func(w policy.Window) bool { return w.Recurs != nil }) {
		p.recheck = now.UTC().Truncate(24*time.Hour).AddDate(0, 0, horizonDays-1)
	}
	if len(list) == 0 {
		return p, err
	}
	first := list[0]
	p.inside, p.reason, p.changes = !first.start.After(now), first.reason, first.start.In(first.zone)
	if p.inside {
		p.changes = first.end.In(first.zone)
		for _, next := range list[1:] {
			if !next.start.After(p.changes) && next.end.After(p.changes) {
				p.changes = next.end.In(next.zone)
			}
		}
	}
	if !p.changes.Before(cmp.Or(p.recheck, never)) {
		p.changes = time.Time{}
	}
	return p, nil
}

// when describes the next change with the given words before it.
func (p position) when(words string) string {
	if p.changes.IsZero() {
		return ""
	}
	return words + p.changes.Format("Mon 2006-01-02 15:04 MST")
}

func (p position) because() string {
	if p.reason == "" {
		return ""
	}
	return " (" + p.reason + ")"
}

const fixPolicy = "an administrator can correct the policy"

func allowWindows(windows []policy.Window, now time.Time) (c policy.Condition, recheck time.Time) {
	p, err := locate(windows, now)
	switch {
	case err != nil:
		return unmet(policy.GateWindow, fixPolicy, "cannot evaluate the deploy windows: %v", err), time.Time{}
	case p.inside:
		c = met(policy.GateWindow, "inside a deploy window%s", p.when(" until "))
	case p.changes.IsZero():
		c = unmet(policy.GateWindow, "an administrator can add a window", "outside the deploy windows, and none opens within a year")
	default:
		c = unmet(policy.GateWindow, "", "outside the deploy windows%s%s", p.because(), p.when("; the next opens "))
	}
	c.Changes = p.changes.UTC()
	return c, p.recheck
}

func freezes(windows []policy.Window, now time.Time) (c policy.Condition, recheck time.Time) {
	p, err := locate(windows, now)
	switch {
	case err != nil:
		return unmet(policy.GateFreeze, fixPolicy, "cannot evaluate the freezes: %v", err), time.Time{}
	case p.inside:
		c = unmet(policy.GateFreeze, "an administrator can lift the freeze", "deployments are frozen%s%s", p.because(), p.when(" until "))
	default:
		c = met(policy.GateFreeze, "no freeze%s", p.when(" until "))
	}
	c.Changes = p.changes.UTC()
	return c, p.recheck
}

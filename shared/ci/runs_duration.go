package ci

import (
	"slices"
	"time"
)

// period is a time in which a step was at work. Its end is zero while that lasts.
type period struct{ start, end time.Time }

// Duration returns how long at least one of the run's steps has been at work. That leaves out the waits for agents,
// concurrency groups, approvals and retries. While a step is at work, the time from workingSince on is not included.
func (r *Run) Duration() (duration time.Duration, workingSince time.Time) {
	periods := r.workPeriods()
	slices.SortFunc(periods, func(a, b period) int { return a.start.Compare(b.start) })
	counted := r.CreatedAt // until here
	for _, p := range periods {
		if p.start.After(counted) {
			counted = p.start
		}
		endsWithRun := p.end.IsZero() || p.end.After(r.FinishedAt)
		if endsWithRun && !r.FinishedAt.IsZero() {
			p.end = r.FinishedAt
		}
		if p.end.IsZero() {
			return duration, counted
		}
		if p.end.After(counted) {
			duration += p.end.Sub(counted)
			counted = p.end
		}
	}
	return duration, time.Time{}
}

func (r *Run) workPeriods() []period {
	periods := make([]period, 0, len(r.Steps))
	for _, s := range r.Steps {
		worksElsewhere := s.Child != "" || s.Promotion != ""
		if worksElsewhere && len(s.Attempts) == 0 && !s.StartedAt.IsZero() {
			periods = append(periods, period{s.StartedAt, s.FinishedAt})
		}
		for i, a := range s.Attempts {
			if a.Fence != 0 && a.Reused == nil && a.State != AttemptUnaccepted {
				periods = append(periods, period{a.QueuedAt.Add(max(a.AssignedAt.Sub(a.QueuedSince), 0)), s.endOfAttempt(i)})
			}
		}
	}
	return periods
}

// endOfAttempt prefers the leader's reaction to the end of an attempt, because the agent's clock may be wrong. A
// manual retry or a skip erases that time.
func (s *StepRun) endOfAttempt(i int) time.Time {
	a := s.Attempts[i]
	if i+1 == len(s.Attempts) {
		if a.Generation == s.Generation && s.State != StepSkipped {
			return s.FinishedAt
		}
		return a.FinishedAt
	}
	next := s.Attempts[i+1]
	plausible := !a.FinishedAt.IsZero() && a.FinishedAt.Before(next.QueuedAt)
	if next.Generation != a.Generation && plausible {
		return a.FinishedAt
	}
	return next.QueuedAt
}

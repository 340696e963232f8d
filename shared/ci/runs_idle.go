package ci

import (
	"slices"
	"time"
)

// Idle returns how long the run had no queued or running attempt before its manual retries.
// The duration of a run leaves this time out.
func (r *Run) Idle() (idle time.Duration) {
	if r.Round <= 1 || r.StartedAt.IsZero() {
		return 0
	}
	var attempts []*Attempt
	for _, s := range r.Steps {
		attempts = append(attempts, s.Attempts...)
	}
	slices.SortFunc(attempts, func(a, b *Attempt) int { return a.QueuedAt.Compare(b.QueuedAt) })
	busyUntil := r.StartedAt
	for _, a := range attempts {
		if a.Generation > 1 && a.QueuedAt.After(busyUntil) {
			idle += a.QueuedAt.Sub(busyUntil)
		}
		if a.FinishedAt.IsZero() {
			break
		}
		if a.FinishedAt.After(busyUntil) {
			busyUntil = a.FinishedAt
		}
	}
	return idle
}

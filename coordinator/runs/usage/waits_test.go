package usage

import (
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestWaitsCountWhenTheyEnd(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 5, 4, 12, 0, 30, 0, time.UTC)
	assigned := func(ago, queued, backoff time.Duration) *ci.Attempt {
		a := &ci.Attempt{Agent: "a", State: ci.AttemptSucceeded, QueuedAt: now.Add(-ago - queued)}
		a.AssignedAt = a.QueuedSince.Add(queued)
		a.NotBefore = a.QueuedSince.Add(backoff)
		return a
	}
	w := NewWaits(now, time.Hour)
	w.Add(&ci.Run{Steps: []*ci.StepRun{{Attempts: []*ci.Attempt{
		assigned(2*time.Hour, time.Second, 0),
		assigned(10*time.Minute, time.Second, 0),
		assigned(10*time.Minute, time.Minute, 55*time.Second),
		assigned(10*time.Minute, 3*time.Hour, 0),
		{State: ci.AttemptSucceeded, QueuedAt: now, Reused: &ci.ReusedAttempt{}},
		{State: ci.AttemptQueued, QueuedAt: now.Add(-2 * time.Hour)},
	}}}})

	got := slices.DeleteFunc(w.Periods(), func(p WaitPeriod) bool { return p.Attempts == 0 })
	minute := now.Truncate(time.Minute)
	want := []WaitPeriod{
		{Start: minute.Add(-10 * time.Minute), Attempts: 3, Median: 5 * time.Second, Longest: 3 * time.Hour},
		{Start: minute, Attempts: 1, Median: 2 * time.Hour, Longest: 2 * time.Hour},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

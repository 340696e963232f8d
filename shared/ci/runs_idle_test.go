package ci

import (
	"testing"
	"time"
)

func TestIdle(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(1000+second), 0) }
	attempt := func(generation, queued, finished int) *Attempt {
		a := &Attempt{Generation: generation, QueuedAt: at(queued)}
		if finished > 0 {
			a.FinishedAt = at(finished)
		}
		return a
	}
	for name, c := range map[string]struct {
		round    int
		attempts []*Attempt
		want     time.Duration
	}{
		"approval between steps": {1, []*Attempt{attempt(1, 0, 10), attempt(1, 100, 110)}, 0},
		"later retry":            {2, []*Attempt{attempt(2, 700, 730), attempt(1, 0, 20), attempt(1, 0, 10)}, 680 * time.Second},
		"two retries":            {3, []*Attempt{attempt(1, 0, 10), attempt(2, 20, 30), attempt(3, 60, 0)}, 40 * time.Second},
		"retry beside a step":    {2, []*Attempt{attempt(1, 0, 10), attempt(2, 20, 0), attempt(2, 50, 60)}, 10 * time.Second},
	} {
		r := Run{Round: c.round, StartedAt: at(0), Steps: []*StepRun{{Attempts: c.attempts}}}
		if got := r.Idle(); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

package usage

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestLoad(t *testing.T) {
	t.Parallel()
	start := time.Date(2026, 1, 2, 10, 0, 0, 0, time.UTC)
	minute := func(n float64) time.Time { return start.Add(time.Duration(n * float64(time.Minute))) }
	runOf := func(a *ci.Attempt) *ci.Run { return &ci.Run{Steps: []*ci.StepRun{{Attempts: []*ci.Attempt{a}}}} }
	ran := func(agent ci.AgentID, from, to float64) *ci.Run {
		return runOf(&ci.Attempt{Agent: agent, State: ci.AttemptSucceeded, QueuedAt: minute(from), FinishedAt: minute(to)})
	}
	queued := runOf(&ci.Attempt{State: ci.AttemptQueued, QueuedAt: minute(58)})

	load := NewLoad(minute(59.5), time.Hour)
	load.AddAgent(&ci.Agent{ID: "shared", State: ci.AgentReady, Slots: 4, JoinedAt: minute(10)})
	load.AddAgent(&ci.Agent{ID: "drained", State: ci.AgentDraining, Slots: 2, JoinedAt: minute(20), Drain: &ci.Drain{Since: minute(30)}})
	load.AddRun(ran("removed", -5, 1.5), true)
	load.AddRun(ran("shared", 10, 11), false)
	load.AddRun(ran("private", 12, 13), false)
	load.AddRun(ran("drained", 29, 31), true)
	load.AddScaled(minute(40), minute(42), 16)
	load.AddRun(ran("scaled away", 40, 41), true)
	load.AddRun(queued, true)
	load.AddRun(queued, false)

	periods := load.Periods()
	for name, c := range map[string]struct {
		minute int
		want   LoadPeriod
	}{
		"a step from before the span":            {0, LoadPeriod{Running: 1, Slots: 1}},
		"half a period on a removed agent":       {1, LoadPeriod{Running: 0.5, Slots: 0.5}},
		"before any agent joined":                {9, LoadPeriod{}},
		"another tenant on a shared agent":       {10, LoadPeriod{Running: 1, Slots: 4}},
		"another tenant on its own agent":        {12, LoadPeriod{Slots: 4}},
		"before a drain":                         {29, LoadPeriod{Running: 1, Slots: 6}},
		"during a drain":                         {30, LoadPeriod{Running: 1, Slots: 5}},
		"on a host that was scaled away":         {40, LoadPeriod{Running: 1, Slots: 20}},
		"after a drain":                          {31, LoadPeriod{Slots: 4}},
		"the current period, with a step queued": {59, LoadPeriod{Waiting: 1, Slots: 4}},
	} {
		if periods[c.minute] != c.want {
			t.Errorf("%s: got %+v, want %+v", name, periods[c.minute], c.want)
		}
	}
}

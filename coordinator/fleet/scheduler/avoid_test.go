package scheduler

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func (b *fixture) endWith(run ci.RunID, outcome ci.AttemptState) {
	a := b.last(run)
	b.must(&state.AcceptAttempt{Run: run, Step: "s", Attempt: a.ID, Fence: a.Fence, Agent: a.Agent})
	report := state.ReportAttempt{Run: run, Step: "s", Attempt: a.ID, Fence: a.Fence, Agent: a.Agent, Phase: state.PhaseFinal, Outcome: outcome}
	if outcome == ci.AttemptFailed {
		report.Reason = ci.ReasonExitCode
	}
	b.must(&report)
	later(time.Second)
}

func TestFailureEndsPreference(t *testing.T) {
	t.Parallel()
	type turn struct {
		retry   bool // of the previous turn's run
		on      ci.AgentID
		outcome ci.AttemptState
	}
	const passes, fails = ci.AttemptSucceeded, ci.AttemptFailed
	for name, turns := range map[string][]turn{
		"a pass keeps the host":          {{false, "a", passes}, {false, "a", passes}},
		"the next run moves and stays":   {{false, "a", fails}, {false, "b", passes}, {false, "b", passes}},
		"a timeout moves the next run":   {{false, "a", ci.AttemptTimedOut}, {false, "b", passes}},
		"a retry moves":                  {{false, "a", fails}, {true, "b", passes}, {false, "b", passes}},
		"hosts take turns if all fail":   {{false, "a", fails}, {false, "b", fails}, {true, "a", fails}, {true, "b", fails}, {false, "a", fails}},
		"a pass restores the preference": {{false, "a", fails}, {false, "b", fails}, {false, "a", passes}, {false, "a", passes}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := newFixture(t)
				b.agent("a", 4)
				b.agent("b", 2)
				b.schedule(func(*Scheduler) {
					var run ci.RunID
					for i, turn := range append([]turn{{false, "a", passes}}, turns...) {
						if turn.retry {
							b.must(&state.QueueAttempt{Run: run, Step: "s", Attempt: b.last(run).ID + "x"})
						} else {
							run = ci.RunID(fmt.Sprint("run", i))
							b.single(run, "", func(s *ci.Step) { s.Caches = []ci.CacheSpec{{Path: "c", Key: "k"}} })
						}
						b.placed(run, turn.on)
						b.endWith(run, turn.outcome)
					}
				})
			})
		})
	}
}

package ci

import (
	"testing"
	"time"
)

func TestDuration(t *testing.T) {
	at := func(second int) time.Time {
		if second < 0 {
			return time.Time{}
		}
		return time.Unix(int64(1000+second), 0)
	}
	attempt := func(generation, queued, assigned, finished int) *Attempt {
		return &Attempt{
			Generation: generation, Fence: 1, QueuedAt: at(queued), FinishedAt: at(finished),
			AssignedAt: ClusterTime(time.Duration(assigned-queued) * time.Second),
		}
	}
	step := func(finished int, attempts ...*Attempt) *StepRun {
		return &StepRun{Generation: attempts[len(attempts)-1].Generation, FinishedAt: at(finished), Attempts: attempts}
	}
	approval := &StepRun{StartedAt: at(10), FinishedAt: at(700)}
	for name, c := range map[string]struct {
		steps                 []*StepRun
		seconds, workingSince int
	}{
		"a wait for an agent":    {[]*StepRun{step(70, attempt(1, 0, 60, 70))}, 10, -1},
		"a wait for an approval": {[]*StepRun{step(10, attempt(1, 0, 0, 10)), approval, step(705, attempt(1, 700, 700, 705))}, 15, -1},
		"parallel steps":         {[]*StepRun{step(30, attempt(1, 0, 0, 30)), step(40, attempt(1, 0, 10, 40))}, 40, -1},
		"a manual retry":         {[]*StepRun{step(505, attempt(1, 0, 0, 5), attempt(2, 500, 500, 505))}, 10, -1},
		"a backoff":              {[]*StepRun{step(40, attempt(1, 0, 0, 5), attempt(1, 5, 35, 40))}, 10, -1},
		"a wrong agent's clock":  {[]*StepRun{step(10, attempt(1, 0, 0, 4000))}, 10, -1},
		"a child run":            {[]*StepRun{{Child: "child", StartedAt: at(5), FinishedAt: at(25)}}, 20, -1},
		"a step at work":         {[]*StepRun{step(10, attempt(1, 0, 0, 10)), step(-1, attempt(1, 10, 30, -1))}, 10, 30},
		"a queued step":          {[]*StepRun{step(-1, &Attempt{QueuedAt: at(0)})}, 0, -1},
	} {
		r := Run{CreatedAt: at(0), Steps: c.steps}
		duration, workingSince := r.Duration()
		if duration != time.Duration(c.seconds)*time.Second || !workingSince.Equal(at(c.workingSince)) {
			t.Errorf("%s: got %s and work since %s", name, duration, workingSince)
		}
	}
}

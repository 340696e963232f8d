package engine

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestMaxStepTime(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		timeout time.Duration
		limits  []time.Duration // set while the step runs
		stopped bool
	}{
		"no limit":       {},
		"no timeout":     {limits: []time.Duration{time.Hour}, stopped: true},
		"longer timeout": {timeout: 100 * time.Hour, limits: []time.Duration{time.Hour}, stopped: true},
		"lowered limit":  {limits: []time.Duration{9 * time.Hour, time.Hour}, stopped: true},
		"removed limit":  {limits: []time.Duration{time.Hour, 0}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			inBed(t, func(b *bed) {
				b.wait(time.Second)
				b.create(&ci.Workflow{Steps: []ci.Step{{ID: "a", Timeout: tt.timeout}}})
				b.begin("a")
				for _, limit := range tt.limits {
					b.must(&state.SetLimits{Tenant: "default", MaxStepTime: limit})
				}
				b.wait(time.Hour - time.Second)
				if b.last("a").Want != ci.WantRun {
					t.Fatal("stopped before the limit")
				}
				b.wait(time.Second)
				if (b.last("a").Want == ci.WantTimeout) != tt.stopped {
					t.Fatalf("at the limit, the attempt is to %v", b.last("a").Want)
				}
				b.wait(time.Hour) // the agent does not react
				s := b.store.View().Run(theRun).Step("a")
				if tt.stopped && (s.State != ci.StepTimedOut || s.Message != overLimitMessage) {
					t.Errorf("the step is %s: %s", s.State, s.Message)
				}
			})
		})
	}
}

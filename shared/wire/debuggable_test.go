package wire

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestDebuggable(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(r *ci.Run){
		"failed":        func(*ci.Run) {},
		"passed":        func(r *ci.Run) { r.Steps[0].State = ci.StepPassed },
		"never started": func(r *ci.Run) { r.Steps[0].Attempts = nil },
		"build step":    func(r *ci.Run) { r.Workflow.Steps[0].Build = &ci.Build{} },
		"debug run":     func(r *ci.Run) { r.Debug = &ci.DebugRun{} },
	} {
		r := &ci.Run{
			Workflow: &ci.Workflow{Steps: []ci.Step{{ID: "s"}}},
			Steps:    []*ci.StepRun{{ID: "s", State: ci.StepFailed, Attempts: []*ci.Attempt{{StartedAt: time.Unix(1, 0)}}}},
		}
		change(r)
		got := Step(r, r.Steps[0], RunContext{}).GetDebuggable()
		if got != (name == "failed") {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

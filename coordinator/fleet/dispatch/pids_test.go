package dispatch

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestLimitProcessesKeepsExplicitLimits(t *testing.T) {
	t.Parallel()
	stored := []ci.StepService{{ID: "db"}, {ID: "cache", Resources: ci.Resources{Pids: 7}}}
	step := ci.Step{Services: stored}
	limitProcesses(&step)
	got := [3]int64{step.Resources.Pids, step.Services[0].Resources.Pids, step.Services[1].Resources.Pids}
	if got != [3]int64{state.DefaultPids, state.DefaultPids, 7} {
		t.Errorf("got %+v", step)
	}
	if stored[0].Resources.Pids != 0 {
		t.Error("the stored workflow was changed")
	}
}

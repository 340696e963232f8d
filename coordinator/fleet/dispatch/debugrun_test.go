package dispatch

import (
	"reflect"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestDebugRunOnlyReadsToolCaches(t *testing.T) {
	t.Parallel()
	v := state.New().View()
	step := &ci.Step{ID: "s", ToolCache: []string{"go"}}
	branch := &ci.Run{Workflow: &ci.Workflow{Name: "ci"}, Trigger: &ci.Trigger{Repo: "link", File: "ci.yaml"}}
	debug := &ci.Run{Workflow: branch.Workflow, Debug: &ci.DebugRun{Link: branch.Trigger}}
	want := toolCaches(v, branch, step, &ci.Attempt{})
	want[0].Seed = nil
	got := toolCaches(v, debug.ForReading(), step, &ci.Attempt{})
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

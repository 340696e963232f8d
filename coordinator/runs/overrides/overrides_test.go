package overrides

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func nativeRun() *ci.Run {
	return &ci.Run{
		Params: map[string]string{"target": "a", "level": "1"},
		Steps:  []*ci.StepRun{{ID: "deploy"}},
		Workflow: &ci.Workflow{
			Params:      []ci.Param{{Name: "target", Type: ci.ParamString}, {Name: "level", Type: ci.ParamString}},
			Concurrency: &ci.Concurrency{Group: "deploy-${{ params.target }}"},
			Steps:       []ci.Step{{ID: "deploy"}},
		},
	}
}

func actionsRun() *ci.Run {
	r := nativeRun()
	r.Workflow.Actions = &ci.ActionsWorkflow{Event: "workflow_dispatch", Files: []ci.ActionsFile{{
		Inputs:      []ci.ActionsInput{{Name: "target", Type: "string", Required: true}, {Name: "level", Type: "string"}},
		Concurrency: &ci.ActionsConcurrency{Group: "deploy-${{ inputs.target }}"},
	}}}
	return r
}

func TestCheck(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		run         *ci.Run
		params, env map[string]string
		refusal     string
	}{
		"another group":         {run: nativeRun(), params: map[string]string{"target": "b"}, refusal: "concurrency group"},
		"the same group":        {run: nativeRun(), params: map[string]string{"target": "a", "level": "2"}},
		"a variable":            {run: nativeRun(), env: map[string]string{"A": "1"}},
		"the group's variable":  {run: nativeRun(), env: map[string]string{"PARAM_TARGET": "b"}, refusal: "concurrency group"},
		"another's variable":    {run: nativeRun(), env: map[string]string{"PARAM_LEVEL": "2"}},
		"another Actions group": {run: actionsRun(), params: map[string]string{"target": "b"}, refusal: "concurrency group"},
		"an unrelated input":    {run: actionsRun(), params: map[string]string{"level": "2"}},
		"a variable for a job":  {run: actionsRun(), env: map[string]string{"A": "1"}, refusal: "GitHub Actions"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			err := Check(c.run, c.params, c.env)
			if (err == nil) != (c.refusal == "") {
				t.Fatalf("got %v, want the refusal %q", err, c.refusal)
			}
			if err != nil && !strings.Contains(err.Error(), c.refusal) {
				t.Errorf("got %v, want %q", err, c.refusal)
			}
		})
	}
}

func TestOutdate(t *testing.T) {
	t.Parallel()
	r := nativeRun()
	r.Steps[0].Override.Params = map[string]string{"target": "b"}
	if !Outdate(r, "app:${{ params.target }}") {
		t.Error("a template with the overridden parameter counts as current")
	}
	if Outdate(r, "app:${{ params.level }}") {
		t.Error("a template with another parameter counts as outdated")
	}
}

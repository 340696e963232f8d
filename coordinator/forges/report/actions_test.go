package report

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestJobsThatWereNotRun(t *testing.T) {
	t.Parallel()
	r := &ci.Run{
		State: ci.RunPassed, Message: "not run: mac",
		Workflow: &ci.Workflow{Actions: &ci.ActionsWorkflow{}, Steps: []ci.Step{
			{ID: "plan", Name: "plan", Actions: &ci.ActionsStep{Expands: true}}, {ID: "mac", Name: "Test | @all"}, {ID: "linux", Name: "linux"},
		}},
		Steps: []*ci.StepRun{
			{ID: "plan", State: ci.StepPassed},
			{ID: "mac", State: ci.StepNotRun, Reason: ci.ReasonUnsupported, Message: "macos-14 needs macOS"},
			{ID: "linux", State: ci.StepPassed},
		},
	}
	s := status(result{Check: ci.Check{State: ci.CheckRun}, run: r})
	if s.State != forge.StateSuccess || s.Description != "Passed; not run: mac" {
		t.Errorf("the status is %s: %s", s.State, s.Description)
	}
	if !strings.Contains(s.Summary, "Test ¦ @all") || !strings.Contains(s.Summary, "needs macOS") || strings.Contains(s.Summary, "plan") ||
		strings.Contains(s.Summary, " more ") || strings.Contains(prose(s.Summary), "@all") {
		t.Errorf("the summary is:\n%s", s.Summary)
	}
	r.State, r.Reason = ci.RunCanceled, ci.ReasonUnsupported
	s = status(result{Check: ci.Check{State: ci.CheckRun}, run: r})
	if s.State != forge.StateCanceled || !strings.HasPrefix(s.Description, "Not run") {
		t.Errorf("without any job that ran, the status is %s: %s", s.State, s.Description)
	}
}

func TestJobsThatTheLinkNames(t *testing.T) {
	t.Parallel()
	r := &ci.Run{
		State: ci.RunCanceled, Reason: ci.ReasonUnsupported, Message: "left out: scan", Actions: &ci.ActionsRun{LeaveOut: []string{"scan"}},
		Steps: []*ci.StepRun{{ID: "scan", State: ci.StepSkipped, Reason: ci.ReasonExcluded}},
	}
	state, text := summarize(result{run: r})
	if state != forge.StateSkipped || !strings.Contains(text, "left out: scan") {
		t.Errorf("without another job, the status is %s: %s", state, text)
	}
	r.State = ci.RunPassed
	r.Steps = append(r.Steps, &ci.StepRun{ID: "test", State: ci.StepPassed})
	state, text = summarize(result{run: r})
	if state != forge.StateSuccess || text != "Passed; left out: scan" {
		t.Errorf("beside a job that passed, the status is %s: %s", state, text)
	}
}

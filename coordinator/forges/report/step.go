package report

import (
	"cmp"
	"context"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/stepstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// runOfStep returns the run that a step's status shows, or nil if it was deleted. Of several runs with one check, that is the newest.
func (g *gatherer) runOfStep(ctx context.Context, report *state.Report) (*ci.Run, error) {
	newest := g.view.CheckRun(report.Repo, report.Commit, report.Check.Name)
	if newest != nil && newest.ID > report.Check.Run && newest.Step(report.Step) != nil {
		return newest, nil
	}
	run := g.view.Run(report.Check.Run)
	if run != nil {
		return run, nil
	}
	run, err := g.cfg.Archived(ctx, g.repo.Tenant, report.Check.Run)
	if ci.KindOf(err) == ci.NotFound {
		return nil, nil
	}
	return run, err
}

func stepStatus(web string, report *state.Report, run *ci.Run) forge.Status {
	name := stepstatus.Name(report.Check.Name, report.Step)
	if run == nil || run.Step(report.Step) == nil {
		return forge.Status{Name: name, State: forge.StateCanceled, Description: "The run's record was deleted"}
	}
	result, text := summarizeStep(run.Step(report.Step))
	return forge.Status{
		Name: name, State: result, Description: oneLine(text),
		URL: web + "/runs/" + string(run.ID) + "/steps/" + report.Step, ExternalID: string(run.ID),
	}
}

func summarizeStep(s *ci.StepRun) (forge.State, string) {
	detail := strings.TrimSuffix(": "+cmp.Or(s.SkipNote, s.Message, string(s.Reason)), ": ")
	switch s.State {
	case ci.StepPassed:
		return forge.StateSuccess, "Passed"
	case ci.StepSoftFailed:
		return forge.StateSuccess, "Failed, which soft_fail allows" + detail
	case ci.StepSkipped:
		return forge.StateSkipped, "Skipped" + detail
	case ci.StepNotRun:
		return forge.StateCanceled, "Not run" + detail
	case ci.StepCanceled:
		return forge.StateCanceled, "Canceled"
	case ci.StepFailed, ci.StepTimedOut, ci.StepExpired, ci.StepLost:
		return forge.StateFailure, "Failed" + detail
	case ci.StepBlocked:
		return forge.StatePending, "Waiting for an approval in Slipway"
	case ci.StepRunning, ci.StepReporting, ci.StepCanceling:
		return forge.StateRunning, "Running"
	default:
		return forge.StatePending, "Waiting"
	}
}

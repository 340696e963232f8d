package actions

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// SkipsAllJobs reports whether conditions would skip every job of a run that is bound but not yet created.
func SkipsAllJobs(r ci.Run) bool {
	// The run has no run_id, run_number or run_attempt yet.
	undecided := func(job ci.ActionsJob) bool { return strings.Contains(strings.ToLower(job.If), "github.run_") }
	for _, file := range r.Workflow.Actions.Files {
		if slices.ContainsFunc(file.Jobs, undecided) {
			return false
		}
	}
	r.Steps = nil
	for i := range r.Workflow.Steps {
		r.Steps = append(r.Steps, &ci.StepRun{ID: r.Workflow.Steps[i].ID, State: ci.StepPending})
	}
	e := NewEvaluator(&r)
	skipped := 0
	for before := -1; skipped > before; {
		before = skipped
		for i, s := range r.Steps {
			if s.State.Terminal() {
				continue
			}
			d := e.Decide(i)
			if d.Wait {
				continue
			}
			if d.Reason != ci.ReasonIfFalse {
				return false
			}
			s.State = d.State
			s.Reason = d.Reason
			skipped++
		}
	}
	return skipped == len(r.Steps)
}

package actions

import (
	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Order is what a job, and the jobs that call its workflow, declare about when it runs.
type Order struct {
	// Grouped is set if any of them, or any of their files, has a concurrency group.
	Grouped bool
	// Finally is set if a condition such as always() can run the job after a failure or a cancellation.
	Finally bool
}

// OrderOf returns the Order of a step, which is zero unless it is a job.
func OrderOf(w *ci.Workflow, step *ci.Step) (o Order) {
	if step.Actions == nil {
		return o
	}
	file := &w.Actions.Files[0]
	jobs, _ := jobsOn(w.Actions, step.Actions.Path)
	for _, job := range jobs {
		if job.Concurrency != nil || file.Concurrency != nil {
			o.Grouped = true
		}
		condition, err := actionsexpr.Parse(job.If)
		if err == nil && condition.Calls("always", "failure", "cancelled") {
			o.Finally = true
		}
		file = &w.Actions.Files[job.Calls]
	}
	return o
}

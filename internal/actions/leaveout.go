package actions

import (
	"path"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// leaveOut replaces the decision of a job's condition if the link names the job. A job that would not
// have run on GitHub either keeps its decision, so that it does not close the run's gates.
func (e *Evaluator) leaveOut(l level, d Decision) Decision {
	if d.Reason == ci.ReasonIfFalse || d.Reason == ci.ReasonDependencyFailed {
		return d
	}
	file := path.Base(l.file.Path)
	for _, name := range e.run.Actions.LeaveOut {
		// A job's id has no dot, so it is never a file's name.
		if name == file || strings.EqualFold(strings.TrimPrefix(name, file+":"), l.job.ID) {
			return Decision{State: ci.StepSkipped, Reason: ci.ReasonExcluded, Message: "the link leaves out " + name}
		}
	}
	return d
}

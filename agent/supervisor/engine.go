package supervisor

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
)

// blameEngine says of an outcome what the Docker engine has to do with it: a command whose
// `docker build` was cut ends with a code of its own, which says nothing of the step.
func (w *worker) blameEngine(ctx context.Context, o *Outcome) {
	a, doors := &w.entry.Assignment, w.sup.deps.Doors
	engines := w.engines(a)
	if o.Reason != ci.ReasonExitCode || !a.UsesHostEngine() && engines == nil || doors == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, doorsWait)
	defer cancel()
	lost, err := doors.EngineLost(ctx, w.id)
	if err != nil {
		w.rlog.Info("nobody knows whether a step has lost its Docker engine; its exit code counts", "error", err)
	}
	if lost || engines != nil && engines.Lost(ctx, a) {
		*o = Outcome{State: ci.AttemptLost, Reason: ci.ReasonDockerRestarted, Message: fmt.Sprintf(
			"the Docker engine was restarted, or did not answer, while the step used it (docker: %s); the step then ended with exit code %d",
			dockerMode(a), o.ExitCode)}
	}
}

package supervisor

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// attributeToEngine turns a non-zero exit into a lost attempt if the step's Docker engine went down. A
// command whose `docker build` was interrupted exits with an error that is not the step's fault.
func (w *worker) attributeToEngine(ctx context.Context, o *Outcome) {
	a, endpoints := &w.entry.Assignment, w.sup.deps.Doors
	engines := w.engines(a)
	if o.Reason != ci.ReasonExitCode || !UsesHostEngine(a) && engines == nil || endpoints == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayTimeout)
	defer cancel()
	lost, err := endpoints.EngineLost(ctx, w.id)
	if err != nil {
		w.logger.Info("cannot determine whether a step has lost its Docker engine; using its exit code", "error", err)
	}
	if lost || engines != nil && engines.Lost(ctx, a) {
		*o = Outcome{State: ci.AttemptLost, Reason: ci.ReasonDockerRestarted, Message: fmt.Sprintf(
			"the Docker engine was restarted or did not answer, or the step gateway crashed (docker: %s); the step then ended with exit code %d",
			dockerMode(a), o.ExitCode)}
	}
}

// countResult reports the outcome of a step to its private engine, if it has one.
func (w *worker) countResult(o *Outcome) {
	engines := w.engines(&w.entry.Assignment)
	if engines != nil {
		engines.StepFinished(o.State == ci.AttemptSucceeded)
	}
}

// engineMemory begins the message for an OOM kill in the engine, which the step's own usage does not show.
const engineMemory = "the private Docker engine reached the step's memory limit of "

// enginePressure returns the limits that the attempt is known to have reached in its private engine.
func (w *worker) enginePressure(ctx context.Context, a *wire.Assignment) EnginePressure {
	engines := w.engines(a)
	if engines == nil {
		return EnginePressure{}
	}
	p, err := engines.Pressure(ctx, a)
	if err != nil {
		w.logger.Debug("cannot read the limits that a step reached in its private engine", "error", err)
	}
	return p
}

// attributeToEngineLimits names the limits that the step's containers or builds have reached. The step itself
// sees only an exit code. It also logs the engine's warnings.
func (w *worker) attributeToEngineLimits(ctx context.Context, o *Outcome) {
	a := &w.entry.Assignment
	met := w.enginePressure(ctx, a)
	for line := range strings.Lines(met.Warnings) {
		w.log.Say("%s", strings.TrimSpace(line))
	}
	note := met.explain(o, a.Step.Resources)
	if note != "" {
		w.log.Say("%s", note)
	}
}

// explain adds the limit to a failure of the step's own code. For any other outcome, it returns a line for the log.
func (p EnginePressure) explain(o *Outcome, limits ci.Resources) (note string) {
	memory := p.Memory && limits.Memory > 0
	switch {
	case memory:
		note = engineMemory + ci.Size(limits.Memory) + ", and a process was killed"
	case p.Pids:
		note = fmt.Sprintf("the step's containers reached its limit of %d processes and threads (resources.pids)", limits.Pids)
	default:
		return ""
	}
	switch {
	case o.State != ci.AttemptFailed:
		return note
	case o.Reason == ci.ReasonExitCode || o.Reason == ci.ReasonReportedFailure:
		o.Message = note + "; " + o.Message
	case o.Reason == ci.ReasonOOM && memory: // with cgroup v1, the step's own container gets the engine's event too
		o.Message = fmt.Sprintf("%s; exit code %d", note, o.ExitCode)
	default:
		return note
	}
	if memory {
		o.Reason = ci.ReasonOOM
	}
	return ""
}

// detachWait bounds how long an outcome waits for the attempt to leave its Docker engine.
const detachWait = 10 * time.Second

// awaitDetach keeps the next step from using the engine before this attempt has left. That step may reuse the
// names and ports of its containers, and a private engine is reset only when it has no attempts. A build step
// has no bind mounts, so it leaves no files there. A job on the host's engine has names and ports of its own.
func (w *worker) awaitDetach(ctx context.Context) {
	a := &w.entry.Assignment
	sharesNames := UsesHostEngine(a) && a.Step.Actions == nil
	if a.Step.Docker != ci.DockerPrivate && !sharesNames {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, detachWait)
	defer cancel()
	select {
	case <-w.removed:
	case <-ctx.Done():
	}
}

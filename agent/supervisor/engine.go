package supervisor

import (
	"context"
	"fmt"
	"time"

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
		w.rlog.Info("cannot determine whether a step has lost its Docker engine; using its exit code", "error", err)
	}
	if lost || engines != nil && engines.Lost(ctx, a) {
		*o = Outcome{State: ci.AttemptLost, Reason: ci.ReasonDockerRestarted, Message: fmt.Sprintf(
			"the Docker engine was restarted or did not answer, or the step gateway crashed (docker: %s); the step then ended with exit code %d",
			dockerMode(a), o.ExitCode)}
	}
}

// resultCounter is an optional method of Engines, with which they detect that they run no containers.
type resultCounter interface{ StepFinished(passed bool) }

// countResult reports the outcome of a step to its private engine, if it has one.
func (w *worker) countResult(o *Outcome) {
	counter, ok := w.engines(&w.entry.Assignment).(resultCounter)
	if ok {
		counter.StepFinished(o.State == ci.AttemptSucceeded)
	}
}

// engineMemory begins the message about memory that ran out in the engine, which the step's own usage does not show.
const engineMemory = "the private Docker engine reached the step's memory limit of "

// sharedEngine qualifies a message about a limit that a concurrent step may have reached.
const sharedEngine = " (the private Docker engine is shared with concurrent steps, which may be the cause)"

// enginePressure returns what the attempt has met in its private engine, as far as that is known.
func (w *worker) enginePressure(ctx context.Context, a *Assignment) EnginePressure {
	engines := w.engines(a)
	if engines == nil {
		return EnginePressure{}
	}
	p, err := engines.Pressure(ctx, a)
	if err != nil {
		w.rlog.Debug("cannot read the limits that a step reached in its private engine", "error", err)
	}
	return p
}

// blameEngineLimits names the limits that the step's containers or builds have reached. The step
// itself sees only an exit code.
func (w *worker) blameEngineLimits(ctx context.Context, o *Outcome) {
	a := &w.entry.Assignment
	if note := w.enginePressure(ctx, a).explain(o, a.Step.Resources); note != "" {
		w.log.Say("%s", note)
	}
}

// explain adds the limit to a failure of the step's own code. For any other outcome, it returns a line for the log.
func (p EnginePressure) explain(o *Outcome, limits ci.Resources) (note string) {
	memory := p.Memory && limits.Memory > 0
	switch {
	case memory:
		note = engineMemory + ci.Size(limits.Memory) + ", and a process was killed"
		if p.Shared {
			note += sharedEngine
		}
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

// detachWait bounds how long an outcome waits for the attempt to leave its private engine.
const detachWait = 10 * time.Second

// awaitDetach keeps the next step from joining the engine before this attempt has left. The engine
// is reset only when it has no attempts. A build step has no bind mounts, so it leaves no files there.
func (w *worker) awaitDetach(ctx context.Context) {
	if w.entry.Assignment.Step.Docker != ci.DockerPrivate {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, detachWait)
	defer cancel()
	select {
	case <-w.removed:
	case <-ctx.Done():
	}
}

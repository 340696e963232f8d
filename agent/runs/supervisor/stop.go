package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/failpoint"
	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
)

const defaultSignal = "SIGTERM"

// handleExit moves the attempt from started to ended after the step has exited. A verdict that was reached
// before the exit takes precedence over the exit code.
func (m *monitor) handleExit(ctx context.Context, verdict *Outcome, exit runtime.Exit) error {
	m.used.record(exit.Usage)
	if err := m.w.secrets.await(ctx); err != nil {
		return err
	}
	m.w.log.Ending()
	failpoint.Hit("after exit")
	if err := m.drainLog(ctx); err != nil {
		return err
	}
	failpoint.Hit("after log")
	if err := m.readFinalReports(ctx); err != nil {
		return err
	}
	m.fetchAllReports(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if m.w.entry.Assignment.Step.Debug != nil && exit.Code == 0 {
		verdict = debugOutcome("the step's main process was stopped")
	}
	var o Outcome
	if verdict != nil {
		o = *verdict
		o.Exited, o.ExitCode = true, exit.Code
	} else {
		o = exitOutcome(exit, m.w.entry.Assignment.Step.Completion, m.final)
		m.w.attributeToFullDisk(&o)
		m.w.attributeToFaultyDisk(&o)
		m.w.attributeToEngine(ctx, &o)
		if m.w.attributeToEngineLimits(ctx, &o); ctx.Err() != nil {
			return ctx.Err()
		}
		m.w.countResult(&o)
		if o.State == ci.AttemptSucceeded && exit.Message != "" { // a failure includes it in its own message
			m.w.log.Say("%s", exit.Message)
		}
	}
	o.FinishedAt = exit.At
	m.w.attributeToJob(&o)
	m.checkAfter(&o)
	m.w.checkIncremental(&o)
	m.w.checkSplit(&o, m.files)
	if err := m.w.checkShare(ctx, &o, m.files); err != nil {
		return err
	}
	if err := m.w.uploadSteps(ctx, &o, m.files); err != nil {
		return err
	}
	m.w.appendServiceLogs(ctx, "")
	return m.w.finish(ctx, o, m)
}

// drainLog waits until an exited step's output has been read. It marks the log as truncated if that fails,
// and returns only the error of ctx.
func (m *monitor) drainLog(ctx context.Context) error {
	if m.drained {
		return nil
	}
	err := m.awaitLogEnd(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		m.w.log.Lacks("the end of the log could not be read: %v", err)
	}
	return nil
}

// awaitLogEnd waits for the log reader as long as it makes progress. There is no overall deadline, because
// reading the output of a fast step can take much longer than the step did.
func (m *monitor) awaitLogEnd(ctx context.Context) error {
	ticker := time.NewTicker(logStallTimeout)
	defer ticker.Stop()
	for before := m.w.log.Cursor(); ; {
		select {
		case err := <-m.logDone:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
		now := m.w.log.Cursor()
		if now == before {
			return fmt.Errorf("no data arrived for %s", logStallTimeout)
		}
		before = now
	}
}

// stopStep moves the attempt from stopping to ended. It stops the step, reads its remaining output, and uses
// the journaled verdict as the outcome.
func (w *worker) stopStep(ctx context.Context) error {
	rt, err := w.runtime()
	if err != nil {
		return w.awaitExecutor(ctx, ctx, err)
	}
	m := w.newMonitor(ctx, rt)
	defer m.close()
	m.file = w.entry.Report
	step := w.entry.Assignment.Step
	signal, grace := cmp.Or(step.CancelSignal, defaultSignal), w.grace
	v := w.entry.Verdict
	reported := v.State == ci.AttemptSucceeded || v.Reason == ci.ReasonReportedFailure
	if reported && step.After == nil {
		grace = min(grace, reportGrace) // the step has already reported its result
	}
	m.used.sample(ctx) // the counters disappear when the step stops
	if w.entry.Verdict.Reason == ci.ReasonSelfFenced {
		signal = defaultSignal
		if _, fence := w.sup.leases.expiry(); fence < grace {
			grace = fence
		}
	}
	if w.leased() { // the grace period may outlast the lease
		if err := w.acquireLease(); err != nil {
			w.logger.Warn("cannot renew a step's lease", "error", err)
		}
	}
	w.markActionsJobCanceled()
	if err := w.sup.retryForever(ctx, "stop attempt "+string(w.id), func() error {
		return rt.Stop(ctx, w.entry.Handle, signal, grace)
	}); err != nil {
		return err
	}
	if err := w.secrets.await(ctx); err != nil {
		return err
	}
	w.log.Ending()
	o := *w.entry.Verdict
	o.FinishedAt = time.Now()
	exit, err := m.exitAfterStop(ctx)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil:
		o.Exited, o.ExitCode, o.FinishedAt = true, exit.Code, exit.At
		m.used.record(exit.Usage)
	case ci.KindOf(err) == ci.Conflict:
		return w.finish(ctx, o, m) // it never ran, and has no log
	default:
		w.logger.Info("cannot determine how a stopped step has exited", "error", err)
	}
	if err := m.drainLog(ctx); err != nil {
		return err
	}
	if err := m.readFinalReports(ctx); err != nil {
		return err
	}
	if reported {
		m.fetchAllReports(ctx) // for its outputs
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	m.checkAfter(&o)
	w.checkIncremental(&o)
	w.checkSplit(&o, m.files)
	if err := w.checkShare(ctx, &o, m.files); err != nil {
		return err
	}
	if err := w.uploadSteps(ctx, &o, m.files); err != nil {
		return err
	}
	w.appendServiceLogs(ctx, "")
	return w.finish(ctx, o, m)
}

// readFinalReports reads the report directory of an exited step. It first gains access to files that only the
// step's user can read, including the workspace if the step has artifacts or passes it on.
func (m *monitor) readFinalReports(ctx context.Context) error {
	w := m.w
	if takeOver := w.sup.deps.TakeOver; takeOver != nil && w.executor() != ci.ExecutorProcess {
		dirs := []string{w.reportDir()}
		mayExist := func(spec ci.ArtifactSpec) bool { return !unwrittenReport(&w.entry, spec) }
		if slices.ContainsFunc(w.entry.Assignment.Step.Artifacts, mayExist) || w.entry.Carried != nil {
			dirs = append(dirs, w.entry.Workspace.Dir)
		}
		err := takeOver(ctx, dirs...)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			w.log.Say("the agent may be unable to read some of the step's files: %v", err)
		}
	}
	m.pollReports()
	w.leaveCarried(ctx)
	return ctx.Err()
}

// exitAfterStop returns the exit of a stopped step, or a ci.Conflict error if the step never ran.
func (m *monitor) exitAfterStop(ctx context.Context) (exit runtime.Exit, err error) {
	ctx, cancel := context.WithTimeout(ctx, exitWait)
	defer cancel()
	var notStarted error
	err = m.w.sup.retryForever(ctx, "ask for the exit of attempt "+string(m.w.id), func() error {
		exit, err = m.rt.Wait(ctx, m.w.entry.Handle)
		if ci.KindOf(err) == ci.Conflict {
			notStarted = err
			return nil
		}
		return err
	})
	return exit, errors.Join(err, notStarted)
}

// startByCurrentClock returns when an attempt started. If the wall clock has been stepped since, the recorded time
// would give a wrong duration.
func (w *worker) startByCurrentClock(e *Entry) time.Time {
	if e.StartedFor == 0 || e.BootID != w.sup.deps.BootID {
		return e.StartedAt
	}
	start := time.Now().Round(0).Add(e.StartedFor - w.sup.deps.Boottime())
	if start.Sub(e.StartedAt).Abs() <= walltime.Tolerance {
		return e.StartedAt
	}
	return start
}

// finish completes the outcome and moves the attempt to ended. m is nil if the step could not be started.
func (w *worker) finish(ctx context.Context, o Outcome, m *monitor) error {
	if o.FinishedAt.IsZero() {
		o.FinishedAt = time.Now()
	}
	w.takeBackCaches(&w.entry)
	attributeToBaseImage(&w.entry.Assignment.Step, &o)
	if m != nil {
		w.stageNotes(ctx, m.files)
		m.collectOutputs(&o)
	}
	if m != nil {
		for _, warning := range bypassedCaches(&w.entry) {
			w.log.Say("%s", warning)
		}
		w.stageCachedArtifacts(ctx, &o, func(line string) { w.log.Say("%s", line) })
		if ctx.Err() != nil {
			return ctx.Err()
		}
	}
	used := w.entry.Usage
	if m != nil {
		used = m.used.total()
	}
	w.explainMemory(&o, used)
	o.Message = truncateText(w.secrets.text(o.Message), maxMessage)
	if o.Message != "" && o.State != ci.AttemptSucceeded {
		w.log.Say("%s: %s", o.State, o.Message)
	}
	manifest, err := w.log.Manifest()
	if err != nil {
		w.logger.Error("the end of a log is lost", "error", err)
	}
	return w.transition(StageEnded, func(e *Entry) {
		e.Outcome, e.Manifest, e.Usage = &o, manifest, used
		e.StartedAt = w.startByCurrentClock(e)
		if m != nil {
			e.Report = w.secrets.remask(m.file)
		}
	})
}

package supervisor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	reportPoll = 250 * time.Millisecond
	// stateInterval is the minimum time before the first write of state.json, and between writes.
	stateInterval = 2 * time.Second
	// After its final report, a step has selfExitWait to exit by itself, then reportGrace after the stop
	// signal. In total it stops within 2 s.
	selfExitWait = 400 * time.Millisecond
	reportGrace  = 300 * time.Millisecond
	// logStallTimeout bounds how long reading an exited step's log may make no progress, as when its engine
	// is unavailable.
	logStallTimeout = time.Minute
	// exitWait bounds the wait for a stopped step's exit code.
	exitWait = 10 * time.Second
	// gatewayTimeout bounds a call to the gateway, during which the step is not monitored. startProbeTimeout
	// is how long the runtime has to report that a step never started.
	gatewayTimeout    = 5 * time.Second
	startProbeTimeout = time.Second
	// adoptedExitWait is how long an agent that restarts after a step's timeout waits to learn whether the
	// step has already exited. An engine is slow when all adopted steps are queried concurrently.
	adoptedExitWait    = 10 * time.Second
	reportFetchTimeout = 2 * time.Second
	// reportWait bounds how long an exited step's outcome waits for a report that must be read from the
	// store.
	reportWait = time.Minute
)

// monitor follows a started step's output, reports, usage and exit. It lasts for one call of watch or
// stopStep.
type monitor struct {
	w       *worker
	rt      runtime.Runtime
	tasks   *lifecycle.Tasks
	exit    chan runtime.Exit
	logDone chan error // receives the result of readLog
	drained bool       // logDone has delivered its only value
	files   *reportDir
	last    *logpath.Report // newest report of the step
	final   *logpath.Report // its final report; a failure overrides a success
	file    *FileReport
	stateAt time.Time
	stale   bool // state.json is out of date
	used    *meter
	// overDisk receives the verdict of limitDisk.
	overDisk chan Outcome
	// splitting is set once the request of `slipway step split` is being answered.
	splitting bool
	silence   silence
}

func (w *worker) newMonitor(ctx context.Context, rt runtime.Runtime) *monitor {
	m := &monitor{
		w: w, rt: rt, tasks: lifecycle.NewTasks(ctx),
		exit: make(chan runtime.Exit, 1), logDone: make(chan error, 1),
		files: newReportDir(w.reportDir(), w.secrets), stateAt: time.Now(), stale: true,
		used: newMeter(w), overDisk: make(chan Outcome, 1),
	}
	// Copy these values, because a transition replaces w.entry while the tasks still run.
	handle, log := w.entry.Handle, w.log
	m.tasks.Go("logs", func(ctx context.Context) { m.logDone <- w.readLog(ctx, m.silence.observe(rt), handle, log) })
	m.tasks.Go("usage", m.used.run)
	if w.sup.deps.Images != nil && UsesHostEngine(&w.entry.Assignment) {
		m.tasks.Go("image notes", w.logImageNotes)
	}
	return m
}

// watchExit starts a task that sends the step's exit to m.exit.
func (m *monitor) watchExit() {
	w, handle := m.w, m.w.entry.Handle
	m.tasks.Go("wait", func(ctx context.Context) {
		err := w.sup.retryForever(ctx, "wait for attempt "+string(w.id), func() error {
			exit, err := m.rt.Wait(ctx, handle)
			if err == nil {
				m.exit <- exit
			}
			return err
		})
		if err != nil {
			return // the agent or the monitor is stopping
		}
	})
}

// close stops the monitor's tasks. It does not affect the step.
func (m *monitor) close() {
	if err := m.tasks.Stop(); err != nil {
		m.w.logger.Error("a watcher failed", "error", err)
	}
}

// spoolError marks a failure of the agent's own disk.
type spoolError struct{ error }

func (e *spoolError) Unwrap() error { return e.error }

// spool is the sink for a step's output. It wraps write errors in spoolError, to distinguish them from the
// runtime's errors, and blocks the runtime while the log's buffer is full.
type spool struct {
	Log
	ctx context.Context
}

func (s spool) Write(batch ...runtime.Record) error {
	if err := s.Room(s.ctx); err != nil {
		return err
	}
	if err := s.Log.Write(batch...); err != nil {
		return &spoolError{err}
	}
	return nil
}

// readLog copies the step's output to the log until it ends, and retries errors of the runtime. It starts at
// the log's cursor, so a retry or a restarted agent continues after the last stored record.
func (w *worker) readLog(ctx context.Context, rt runtime.Runtime, handle runtime.Handle, log Log) error {
	if err := w.secrets.await(ctx); err != nil {
		return err
	}
	read := func() error {
		sink := newGrowingSink(spool{log, ctx}, w.secrets, log.Cursor())
		err := sink.refresh()
		if err == nil {
			err = rt.Logs(ctx, handle, sink.start(), sink)
		}
		if sink.lost != nil {
			log.Lacks("the rest of the output is withheld: %v", sink.lost)
			return nil
		}
		if err != nil {
			return err
		}
		return sink.flush()
	}
	var spoolErr *spoolError
	err := w.sup.retryForever(ctx, "read the log of attempt "+string(w.id), func() error {
		err := read()
		spoolErr, _ = errors.AsType[*spoolError](err)
		if spoolErr != nil {
			return nil // a retry would not help
		}
		return err
	})
	if spoolErr != nil {
		return spoolErr
	}
	return err
}

// watch moves the attempt from started to stopping or ended. It starts the step, or reattaches to an adopted
// one, and monitors it until it exits or must be stopped.
func (w *worker) watch(ctx, wantCtx context.Context) error {
	rt, err := w.runtime()
	if err != nil {
		return w.awaitExecutor(ctx, wantCtx, err)
	}
	if !w.maybeStarted && wantCtx.Err() != nil && ctx.Err() == nil {
		return w.finish(ctx, w.unstartedOutcome(), nil) // canceled just before the start
	}
	resuming, endpointsPending := w.maybeStarted, false
	if resuming {
		if endpointsPending, err = w.reattach(ctx, wantCtx, rt); err != nil {
			return err
		}
	}
	switch o, err := w.start(ctx, wantCtx, rt); {
	case errors.Is(err, errStartAbandoned):
		o := canceledOutcome(w.currentWant())
		return w.transition(StageStopping, func(e *Entry) { e.Verdict = &o })
	case err != nil:
		return err
	case o != nil:
		return w.finish(ctx, *o, nil)
	}
	m := w.newMonitor(ctx, rt)
	defer m.close()
	defer w.acceptShells()()
	m.watchExit()
	m.limitDisk()
	if endpointsPending {
		m.retryEndpoints()
	}
	if resuming {
		w.requeueHints(w.mergeGatewayReports(ctx, map[string][]byte{})) // reports uploaded while the agent was down
	}
	verdict, exit, err := m.loop(ctx, wantCtx)
	switch {
	case err != nil:
		return err
	case exit == nil:
		return w.transition(StageStopping, func(e *Entry) { e.Verdict, e.Report = verdict, m.file })
	}
	return m.handleExit(ctx, verdict, *exit)
}

// reattach restores the lease and the endpoints of a step that may already be running. If the endpoints
// cannot be opened, a step that has not started must wait for them, so reattach returns an error. A step that
// has started must still be monitored and stopped, so reattach returns endpointsPending instead.
func (w *worker) reattach(ctx, wantCtx context.Context, rt runtime.Runtime) (endpointsPending bool, err error) {
	if w.leased() {
		if err := w.acquireLease(); err != nil {
			w.logger.Warn("cannot renew a step's lease", "error", err)
		}
	}
	callCtx, cancel := context.WithTimeout(wantCtx, gatewayTimeout)
	defer cancel()
	if _, err = w.openEndpoints(callCtx, &w.entry); err == nil || wantCtx.Err() != nil {
		return false, nil
	}
	callCtx, cancel = context.WithTimeout(ctx, startProbeTimeout)
	defer cancel()
	// Wait fails immediately for a step that never started, and blocks for a running one.
	if _, notStarted := rt.Wait(callCtx, w.entry.Handle); notStarted != nil && callCtx.Err() == nil {
		return false, err
	}
	return true, nil
}

// retryEndpoints opens a running step's endpoints in the background, once the gateway is available.
func (m *monitor) retryEndpoints() {
	w, e := m.w, m.w.entry
	m.tasks.Go("doors", func(ctx context.Context) {
		_ = w.sup.retryForever(ctx, "open the endpoints of attempt "+string(w.id), func() error { // fails only when the monitor closes
			_, err := w.openEndpoints(ctx, &e)
			return err
		})
	})
}

// loop waits until the step exits or there is a verdict: an outcome for which the step must be stopped. It
// returns both if the step exits right after its final report.
func (m *monitor) loop(ctx, wantCtx context.Context) (*Outcome, *runtime.Exit, error) {
	w := m.w
	limit, done := w.timeout()
	defer done()
	poll := time.NewTicker(reportPoll)
	defer poll.Stop()
	expired := w.watchLease()
	for {
		wakeup := w.wakeup
		if !w.secrets.isKnown() {
			wakeup = nil // reports wait until they can be masked
		}
		select {
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		case exit := <-m.exit:
			return nil, &exit, nil
		case err := <-m.logDone:
			if ctx.Err() != nil {
				return nil, nil, ctx.Err() // err only repeats the cancellation
			}
			if m.drained = true; err != nil {
				o := Outcome{State: ci.AttemptFailed, Reason: reasonOf(err), Message: err.Error()}
				w.attributeToFullDisk(&o)
				return &o, nil, nil
			}
			continue // the exit follows shortly
		case <-wantCtx.Done():
			if ctx.Err() != nil {
				return nil, nil, ctx.Err()
			}
			o := canceledOutcome(w.currentWant())
			return &o, nil, nil
		case <-expired:
			o, exit := m.awaitFenced(ctx)
			return o, exit, ctx.Err()
		case o := <-m.overDisk:
			w.log.Say("%s", o.Message)
			return &o, nil, nil
		case <-limit:
			select {
			case exit := <-m.exit: // an exit that is also pending takes precedence
				return nil, &exit, nil
			default:
			}
			step := w.entry.Assignment.Step
			w.log.Say("stopped: the step's timeout of %s expired", step.Timeout)
			return &Outcome{State: ci.AttemptTimedOut, Reason: ci.ReasonTimeout, Message: fmt.Sprintf("stopped after its timeout of %s", step.Timeout)}, nil, nil
		case <-poll.C:
			o := w.shells.Load().verdict(time.Now())
			if o != nil && ctx.Err() == nil { // a stopping agent closes the shells itself
				return o, nil, nil
			}
			o = m.silence.verdict(reportPoll, w.entry.Assignment.Step.SilenceTimeout)
			if o != nil && len(m.exit) == 0 {
				w.log.Say("%s", o.Message)
				return o, nil, nil
			}
			m.pollReports()
			m.serveSplit()
			m.publishState(ctx)
		case exit := <-w.shells.Load().exits:
			exit.failure <- m.commandFailure(ctx, exit.code)
		case <-wakeup:
			if missing := m.fetchReports(ctx, w.takeHints()); len(missing) > 0 {
				w.retryReportsLater(missing)
			}
		}
		if o, exit := m.reportedVerdict(ctx); o != nil {
			return o, exit, nil
		}
	}
}

// timeout returns a channel that receives when the step's timeout expires, and a function that stops the
// timer. The timeout counts from the journaled start, across agent restarts. A restarted agent allows up to
// adoptedExitWait more, so that a step that exited in the meantime keeps its result.
func (w *worker) timeout() (<-chan time.Time, func()) {
	limit := w.entry.Assignment.Step.Timeout
	if limit <= 0 {
		return nil, func() {}
	}
	left := limit - (w.sup.deps.Boottime() - w.entry.StartedFor)
	t := time.NewTimer(max(left, min(adoptedExitWait, limit)))
	return t.C, func() { t.Stop() }
}

// reportedVerdict returns a verdict if the step has written a final report and may complete by report. It
// also returns the exit if the step exits within selfExitWait.
func (m *monitor) reportedVerdict(ctx context.Context) (*Outcome, *runtime.Exit) {
	if m.final == nil || m.w.entry.Assignment.Step.Completion == ci.CompletionExit || m.afterStarted() {
		return nil, nil
	}
	o := Outcome{}
	o.State, o.Reason, o.Message = reportedResult(*m.final)
	if o.State == ci.AttemptFailed && m.w.entry.Assignment.Step.Actions != nil {
		return nil, nil // the runner is about to exit with the code of the step that failed
	}
	timer := time.NewTimer(selfExitWait)
	defer timer.Stop()
	select {
	case exit := <-m.exit:
		return &o, &exit
	case <-timer.C:
	case <-ctx.Done():
	}
	if m.afterStarted() {
		return nil, nil
	}
	return &o, nil // the verdict applies even if the agent is stopping
}

// pollReports applies new reports from the report directory, once they can be masked.
func (m *monitor) pollReports() {
	if !m.w.secrets.isKnown() {
		return
	}
	for _, p := range m.files.poll() {
		m.applyReport(p.Report, &p.file)
	}
}

// fetchReports applies the reports that the step uploaded through S3. It reads nil bodies from the store, and
// returns the reports for which that failed.
func (m *monitor) fetchReports(ctx context.Context, puts map[string][]byte) (missing map[string][]byte) {
	w := m.w
	missing = map[string][]byte{}
	for _, name := range logpath.ReportNames { // a fixed order, unlike the map's
		body, put := puts[name]
		if !put {
			continue
		}
		if body == nil {
			var err error
			if body, err = w.getStoredReport(ctx, name); ci.KindOf(err) == ci.NotFound {
				continue
			}
			if err != nil {
				w.logger.Debug("cannot read a report from the store yet", "name", name, "error", err)
				missing[name] = nil
				continue
			}
		}
		r, _, err := w.secrets.report(body)
		m.files.record("$LOG_PATH/"+name, err)
		if err == nil {
			m.applyReport(r, nil)
		}
	}
	return missing
}

// getStoredReport reads a report from the store.
func (w *worker) getStoredReport(ctx context.Context, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, reportFetchTimeout)
	defer cancel()
	return w.sup.deps.Store.GetReport(ctx, w.path.Key(name))
}

// fetchAllReports applies every report that an exited step has uploaded. They may decide the outcome, so it
// retries an unavailable store for up to reportWait.
func (m *monitor) fetchAllReports(ctx context.Context) {
	missing := m.w.mergeGatewayReports(ctx, m.w.takeHints())
	b := newBackoff()
	for end := time.Now().Add(reportWait); ; {
		missing = m.fetchReports(ctx, missing)
		if len(missing) == 0 {
			return
		}
		if time.Now().After(end) {
			names := strings.Join(slices.Sorted(maps.Keys(missing)), " and ")
			m.w.log.Say("$LOG_PATH/%s is not used: the object store did not return it within %s", names, reportWait)
			return
		}
		if !retry.Pause(ctx, b.Next()) {
			return
		}
	}
}

// mergeGatewayReports adds the uploaded reports that the gateway has recorded to hints, and returns hints.
// Hints alone are not enough: one may be in flight when the step exits, and a restarted agent has missed the
// earlier ones.
func (w *worker) mergeGatewayReports(ctx context.Context, hints map[string][]byte) map[string][]byte {
	if w.sup.deps.Doors == nil || !reachesS3(&w.entry.Assignment.Step) {
		return hints
	}
	callCtx, cancel := context.WithTimeout(ctx, gatewayTimeout)
	defer cancel()
	puts, err := w.sup.deps.Doors.Puts(callCtx, w.id)
	if err != nil && ctx.Err() == nil {
		w.logger.Warn("cannot get a step's uploaded reports from the gateway; checking the object store instead", "error", err)
		for _, name := range logpath.ReportNames {
			if _, known := hints[name]; !known {
				hints[name] = nil
			}
		}
		return hints
	}
	maps.Copy(hints, puts)
	return hints
}

// retryReportsLater queues the reports again after a pause.
func (w *worker) retryReportsLater(missing map[string][]byte) {
	w.tasks.Go("report", func(ctx context.Context) {
		if retry.Pause(ctx, time.Second) {
			w.requeueHints(missing)
		}
	})
}

// applyReport records a report. A report without outputs inherits those of the previous one. A progress
// report that follows a final report is ignored.
func (m *monitor) applyReport(r logpath.Report, file *FileReport) {
	if m.last != nil {
		if m.last.State.Final() && !r.State.Final() {
			return // at the exit, old reports are read again from the directory and from S3
		}
		if len(r.Outputs) == 0 {
			r.Outputs = m.last.Outputs
		}
	}
	if r.State.Final() && (m.final == nil || r.State == logpath.ReportFailed) {
		m.final, m.file = &r, file
	}
	m.last, m.stale = &r, true
	m.w.updateProgress(func(p *wire.Progress) { p.Progress, p.Note = r.Progress, r.Message })
}

// publishState writes state.json in the background if it is out of date, at most once per stateInterval.
func (m *monitor) publishState(ctx context.Context) {
	if !m.stale || time.Since(m.stateAt) < stateInterval {
		return
	}
	m.stateAt, m.stale = time.Now(), false
	w := m.w
	started := w.entry.StartedAt
	state := logpath.State{Attempt: w.id, Fence: w.entry.Assignment.Fence, State: ci.AttemptRunning.String(), StartedAt: &started, At: m.stateAt, Usage: logpath.NewUsageStatus(m.used.total())}
	if m.last != nil {
		state.Progress, state.Message = m.last.Progress, m.last.Message
	}
	m.tasks.Go("state", func(ctx context.Context) {
		if err := w.sup.deps.Store.PutState(ctx, w.path, state); err != nil {
			w.logger.Debug("cannot upload an attempt's live state", "error", err)
		}
	})
}

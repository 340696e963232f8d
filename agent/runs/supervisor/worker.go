package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/base/failpoint"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

// A worker is the state machine of one attempt. Each call of advance performs one transition and journals the
// new stage. Transitions are idempotent, so after a crash at any point, the next agent process calls advance
// again. The stages and their transitions are:
//
//   - No stage: begin journals the attempt as taken, before any resource is created.
//   - taken: prepare accepts the attempt and creates its workspace, caches and container. The next stage is
//     started, or ended if the attempt is refused, rejected or canceled.
//   - started: watch starts and monitors the step. The next stage is ended if the step exits, or stopping
//     after a final report, a timeout, a cancellation, an expired lease or a full disk.
//   - stopping: stopStep stops the step and reads its remaining output. The next stage is ended.
//   - ended: ship reports the outcome, removes the container, and uploads the artifacts, the log and
//     status.json. The next stage is shipped.
//   - shipped: finalize sends the final report, releases everything and deletes the journal entry.
type worker struct {
	sup    *Supervisor
	id     ci.AttemptID
	path   logpath.Path
	logger *slog.Logger
	entry  Entry         // owned by the goroutine that calls run
	grace  time.Duration // the time between the step's stop signal and SIGKILL

	left            atomic.Pointer[[]ci.CacheResult] // nil until this process has committed the caches
	leftImages      atomic.Pointer[[]ci.ImageResult] // set before imagesCommitted is closed
	imagesCommitted chan struct{}
	ownImages       map[string]string // the IDs of the inherited images that the step's own containers run, by name
	committed       chan struct{}     // closed after commitCaches
	cachesSaved     chan struct{}     // closed after their upload

	maybeStarted    bool            // this or an earlier process may have started the step
	maybePrepared   bool            // this or an earlier process may have created resources
	cleanedUp       <-chan struct{} // closed when remove has finished; nil before startCleanup
	pathErr         error           // set if the assignment's LogPath is invalid
	log             Log
	tasks           *lifecycle.Tasks
	lease           lease
	journalFailedAt time.Time // zero while journal writes succeed

	unjournaled bool // the attempt was accepted earlier, but is missing from the journal

	assigned     wire.Assignment // never changes, so that other goroutines may read it
	launch       launch
	interrupted  atomic.Bool   // an interruption was tried
	reported     chan struct{} // closed once a report has been answered
	reportedOnce sync.Once

	secrets         *masking
	services        liveServices
	shells          atomic.Pointer[shellUse] // set while the step is monitored
	repo            string                   // the repository URL as assigned; valid once repoKnown is closed
	repoKnown       chan struct{}            // see setRepoURL
	endpointsClosed chan struct{}            // closed after the call that closes the step's endpoints
	toolUses        []ci.ToolCacheUse        // guarded by endpointsClosed
	closeOnce       sync.Once
	// removed is closed when the step's container is gone and the attempt has left its private engine.
	removed     chan struct{}
	removedOnce sync.Once

	mu         sync.Mutex
	wanted     ci.Want
	wantReason ci.Reason
	cancelWant context.CancelCauseFunc // cancels wantCtx; see advance
	hints      map[string][]byte       // unread reports uploaded to LOG_PATH; a nil body is in the store
	wakeup     chan struct{}           // capacity 1; signals new hints
	status     wire.Progress

	// restored has the paths of the inputs. It is not journaled, because a restart repeats the preparation.
	restored []string
	// carrying prepares a workspace that is not fresh. unfit is why it must do without the earlier run's files.
	carrying *workspacefiles.Start
	// doubts is known once the step has left its workspace.
	doubts workspacefiles.Doubts
	unfit  string
}

// errUnwanted is the cause of wantCtx when the attempt is canceled or timed out.
var errUnwanted = errors.New("the attempt is no longer assigned to this agent")

func newWorker(s *Supervisor, e Entry) *worker {
	path, err := logpath.Parse(e.Assignment.LogPath)
	w := &worker{
		sup: s, id: e.Assignment.Attempt, path: path, entry: e,
		logger: s.deps.Log.With("attempt", e.Assignment.Attempt, "step", e.Assignment.Step.ID, "run", e.Assignment.Run),
		hints:  map[string][]byte{}, wakeup: make(chan struct{}, 1),
		status:        wire.Progress{Attempt: e.Assignment.Attempt, Fence: e.Assignment.Fence},
		maybePrepared: e.Stage == StageTaken,
		grace:         e.Assignment.Step.StopGrace(),
	}
	w.pathErr = err
	w.secrets, w.repoKnown, w.endpointsClosed = newMasking(), make(chan struct{}), make(chan struct{})
	w.secrets.added.dir = w.reportDir()
	if e.Carried != nil {
		w.secrets.inherit(e.Carried.Masks.Open(e.Assignment.CacheSeed))
	}
	w.removed = make(chan struct{})
	w.committed = make(chan struct{})
	w.imagesCommitted = make(chan struct{})
	w.cachesSaved = make(chan struct{})
	if !hasSecrets(&e.Assignment.Step) {
		w.secrets.set(w.localMasker(&e.Assignment))
	}
	// Coordinators that are not upgraded yet assign URLs with passwords.
	if url, login := ci.SplitRepoLogin(e.Assignment.Source.Repo); login != "" {
		w.setRepoURL(e.Assignment.Source.Repo)
		w.entry.Assignment.Source.Repo, w.entry.RepoLoginOmitted = url, true
	}
	w.assigned = w.entry.Assignment
	w.reported = make(chan struct{})
	if e.Stage != "" && e.Stage != StageTaken {
		w.launch.commit() // an earlier process may have started the step
	}
	return w
}

// setWant records that the attempt must be canceled or timed out, and cancels wantCtx. The desired state only
// advances, so a stale assignment cannot undo a cancellation.
func (w *worker) setWant(want ci.Want, reason ci.Reason) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if want <= w.wanted {
		return
	}
	w.wanted, w.wantReason = want, reason
	if w.cancelWant != nil {
		w.cancelWant(errUnwanted)
	}
}

// unassign cancels an attempt that is no longer assigned to this agent.
func (w *worker) unassign() {
	w.setWant(ci.WantCancel, ci.ReasonSuperseded)
}

func (w *worker) currentWant() (ci.Want, ci.Reason) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wanted, w.wantReason
}

// addHint queues an uploaded report, replacing any older one with the same name.
func (w *worker) addHint(name string, body []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hints[name] = body
	w.wake()
}

// requeueHints queues uploaded reports without replacing queued ones, which may be newer.
func (w *worker) requeueHints(puts map[string][]byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for name, body := range puts {
		if _, newer := w.hints[name]; !newer {
			w.hints[name] = body
		}
	}
	w.wake()
}

func (w *worker) wake() {
	select {
	case w.wakeup <- struct{}{}:
	default: // the pending wakeup covers all hints
	}
}

// takeHints returns and clears the queued reports.
func (w *worker) takeHints() map[string][]byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	hints := w.hints
	w.hints = map[string][]byte{}
	return hints
}

func (w *worker) progress() wire.Progress {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.status
}

// updateProgress changes the attempt's status and requests an early heartbeat.
func (w *worker) updateProgress(change func(p *wire.Progress)) {
	w.mu.Lock()
	change(&w.status)
	w.status.Note = truncateText(w.status.Note, maxNote)
	w.mu.Unlock()
	w.sup.notifyChanged()
}

// run advances the state machine, and retries failed transitions. It returns true when the attempt has
// finished, or false if ctx ends first.
func (w *worker) run(ctx context.Context) bool {
	w.tasks = lifecycle.NewTasks(ctx)
	defer w.close()
	wantCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	w.mu.Lock()
	w.cancelWant = stop
	if w.wanted != ci.WantRun {
		stop(errUnwanted)
	}
	w.mu.Unlock()
	b := newBackoff()
	for {
		finished, err := w.advance(ctx, wantCtx)
		switch {
		case finished:
			return true
		case ctx.Err() != nil:
			return false
		case err == nil:
			b.Reset()
			continue
		}
		w.logger.Warn("an attempt is not making progress; retrying", "stage", w.entry.Stage, "error", err)
		if !retry.Pause(ctx, b.Next()) {
			return false
		}
	}
}

// close stops the worker's tasks and closes its log. It leaves the step and the journal entry in place.
func (w *worker) close() {
	if err := w.tasks.Stop(); err != nil {
		w.logger.Error("an attempt's task failed", "error", err)
	}
	w.closeLog()
}

func (w *worker) closeLog() {
	if w.log == nil {
		return
	}
	if err := w.log.Close(); err != nil {
		w.logger.Warn("cannot close a log", "error", err)
	}
	w.log = nil
}

// advance performs one transition, and reports whether the attempt has finished. ctx ends when the agent
// stops, which must not affect the step. wantCtx ends with ctx, and also when the attempt is canceled.
func (w *worker) advance(ctx, wantCtx context.Context) (finished bool, err error) {
	if w.entry.Stage == "" {
		return w.begin(ctx)
	}
	if err := w.ensureLog(); err != nil {
		return false, err
	}
	switch w.entry.Stage {
	case StageTaken:
		return w.prepare(ctx, wantCtx)
	case StageStarted:
		return false, w.watch(ctx, wantCtx)
	case StageStopping:
		return false, w.stopStep(ctx)
	case StageEnded:
		return false, w.ship(ctx)
	case StageShipped:
		err := w.finalize(ctx)
		return err == nil, err
	default:
		// A newer version wrote the entry. Leave everything in place, so that it can resume the attempt.
		return false, fmt.Errorf("cannot resume from unknown stage %q of the journal", w.entry.Stage)
	}
}

// transition journals the entry with a new stage and the given change. On an error, w.entry is unchanged.
func (w *worker) transition(to Stage, change func(e *Entry)) error {
	next := w.entry
	next.Stage = to
	change(&next)
	if to == StageEnded {
		next.EndedFor = w.sup.deps.Boottime()
		w.noteFailure(next.Outcome)
	}
	failpoint.Hit("before journal " + string(to))
	if err := w.sup.journal.Put(&next); err != nil {
		if !w.continueWithoutJournal(to, err) {
			return err
		}
	} else {
		w.journalFailedAt = time.Time{}
	}
	failpoint.Hit("after journal " + string(to))
	w.logger.Debug("attempt changed stage", "from", w.entry.Stage, "to", to)
	w.entry = next
	return nil
}

// begin journals a new attempt as taken. It immediately rejects one that cannot be admitted or journaled.
func (w *worker) begin(ctx context.Context) (finished bool, err error) {
	if w.unjournaled {
		return w.abandonUnjournaled(ctx)
	}
	if err = w.pathErr; err == nil {
		err = w.checkAdmission()
	}
	if err == nil {
		if err := w.sup.journal.PutIndex(w.sup.Seen()); err != nil {
			w.logger.Warn("cannot save the index of the set", "error", err)
		}
		err = w.transition(StageTaken, func(*Entry) {})
	}
	if err == nil {
		if err = w.ensureLog(); err == nil {
			return false, nil
		}
	}
	if ctx.Err() != nil {
		return false, err
	}
	o := rejectedOutcome(fmt.Errorf("cannot accept the attempt: %w", err))
	if err := w.report(ctx, wire.PhaseRejected, o); err != nil {
		return false, err
	}
	if err := w.tasks.Stop(); err != nil {
		w.logger.Error("an attempt's task failed", "error", err)
	}
	w.closeLog()
	// On a read-only disk, this fails even if nothing was created. A leftover is swept, or dropped
	// by the next agent process.
	err = errors.Join(w.sup.deps.RemoveAll(w.dir()), w.sup.journal.Remove(w.id))
	if err != nil {
		w.logger.Warn("cannot clean up after a rejected attempt", "error", err)
	}
	return true, nil
}

// abandonUnjournaled reports an attempt as lost that this agent accepted earlier but has no journal entry
// for. The step may have run, so it must not start again, and no other node would end the attempt. Its
// resources are removed first, because a retry can start as soon as the loss is reported.
func (w *worker) abandonUnjournaled(ctx context.Context) (finished bool, err error) {
	if _, err := w.runtime(); err != nil {
		return false, w.awaitExecutor(ctx, ctx, err)
	}
	o := Outcome{
		State: ci.AttemptLost, Reason: ci.ReasonAgentLost, FinishedAt: time.Now(),
		Message: "the agent has lost its record of this attempt, so its outcome is unknown",
	}
	w.logger.Error("an accepted attempt is missing from the journal; abandoning it")
	if err := w.remove(ctx, &w.entry, o); err != nil {
		return false, err
	}
	if err := w.report(ctx, wire.PhaseFinal, o); err != nil {
		return false, err
	}
	err = w.sup.deps.RemoveAll(w.dir())
	return err == nil, err
}

// ensureLog opens the attempt's directory and log and starts the log's upload, once per agent process. It is
// also the first action for an adopted attempt. If the host has rebooted, it ends an attempt without an
// outcome as lost. Otherwise it fetches the secrets of a started step again.
func (w *worker) ensureLog() error {
	if w.log != nil {
		return nil
	}
	ran := w.entry.Stage == StageStarted || w.entry.Stage == StageStopping
	rebooted := w.entry.BootID != w.sup.deps.BootID && (w.entry.Stage == StageTaken || ran)
	if rebooted {
		o := Outcome{State: ci.AttemptLost, Reason: ci.ReasonAgentLost, Message: "the host was restarted", FinishedAt: time.Now()}
		if err := w.transition(StageEnded, func(e *Entry) { e.Outcome = &o }); err != nil {
			return err
		}
	}
	// Containers that run as other users must traverse this directory to reach the report directory.
	w.sup.dirsMu.RLock()
	err := os.MkdirAll(w.dir(), 0o755)
	w.sup.dirsMu.RUnlock()
	if err != nil {
		return fmt.Errorf("cannot create the attempt's directory: %w", err)
	}
	log, err := w.sup.deps.Logs.Open(w.id, filepath.Join(w.dir(), logDir), w.path)
	if err != nil {
		return err
	}
	w.log = maskedLog{log, w.secrets}
	if ran && !rebooted && !w.secrets.isKnown() {
		w.restoreMasking()
	}
	if w.entry.BootID != w.sup.deps.BootID {
		log.Rebooted()
	}
	if rebooted && ran {
		log.Lacks("the host was restarted: the step's last output may be missing")
	}
	w.tasks.Go("log", func(ctx context.Context) {
		if err := log.Run(ctx); err != nil && ctx.Err() == nil {
			w.logger.Error("cannot upload a step's log", "error", err)
		}
	})
	return nil
}

func (w *worker) dir() string       { return w.sup.attemptDir(w.id) }
func (w *worker) reportDir() string { return filepath.Join(w.dir(), "report") }
func (w *worker) executor() string  { return executorOf(&w.entry.Assignment.Step) }

func (w *worker) runtime() (runtime.Runtime, error) {
	rt := w.sup.deps.Runtimes[w.executor()]
	if rt == nil {
		return nil, &runtime.Problem{
			Reason: ci.ReasonInfra,
			Err:    fmt.Errorf("this agent has no executor %q", w.executor()),
		}
	}
	return rt, nil
}

// report sends a report until it is committed or refused.
func (w *worker) report(ctx context.Context, phase string, o Outcome) error {
	return w.send(ctx, w.reportOf(phase, o))
}

// send is like report, but does not read w.entry, so any goroutine may call it.
func (w *worker) send(ctx context.Context, r wire.Report) error {
	phase := r.Phase
	defer w.reportedOnce.Do(func() { close(w.reported) })
	return w.sup.retryForever(ctx, fmt.Sprintf("report attempt %s %s", w.id, phase), func() error {
		failpoint.Hit("before report " + phase)
		accepted, err := w.sup.deps.Session.Report(ctx, r)
		failpoint.Hit("after report " + phase)
		switch {
		case ci.KindOf(err) == ci.Invalid && r.Outcome != ci.AttemptLost:
			// Resending cannot succeed, and the attempt never finishes without a report, so report a loss.
			r = wire.Report{
				Attempt: r.Attempt, Fence: r.Fence, Phase: wire.PhaseFinal, Outcome: ci.AttemptLost, Reason: ci.ReasonInfra,
				Message: truncateText("the coordinators do not accept the agent's report: "+err.Error(), maxMessage),
			}
			return err
		case isRefusal(err):
			w.logger.Warn("a report was refused", "phase", phase, "error", err)
			return nil
		case err == nil && !accepted:
			w.logger.Info("an attempt's report came too late; it already has another result", "phase", phase)
		}
		return err
	})
}

func (w *worker) reportOf(phase string, o Outcome) wire.Report {
	e := &w.entry
	r := wire.Report{
		Attempt: w.id, Fence: e.Assignment.Fence, Phase: phase, Outcome: o.State,
		Reason: o.Reason, Message: o.Message, Exited: o.Exited, ExitCode: o.ExitCode, Outputs: o.Outputs,
		Log: e.Manifest, Artifacts: e.Artifacts, ToolCaches: e.ToolCaches, Preparation: e.Preparation,
		StartedAt: e.StartedAt, FinishedAt: o.FinishedAt, ImageDigest: e.Handle.ImageDigest, Usage: e.Usage,
		Caches: w.cacheResults(), Images: w.imageResults(),
	}
	if e.Handle.ServiceDigests != "" {
		r.ServiceDigests = strings.Fields(e.Handle.ServiceDigests)
	}
	switch {
	case phase == wire.PhaseRejected:
		r.Outcome = 0
	case phase == wire.PhaseExited:
		r.Artifacts = nil // an earlier try may have set them, but only the final report lists them
	case phase == wire.PhaseFinal && e.Told:
		r.Outputs = nil // already sent; with many artifacts they could exceed the size of a Raft entry
	}
	return r
}

package supervisor

import (
	"cmp"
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

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/failpoint"
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/logpath"
)

// A worker is the machine of one attempt. Each call of step makes one
// transition and journals where it leads, so that a crash anywhere means to
// call step again, in a new process: every transition is idempotent.
//
//	       assigned
//	          |  journalled before anything is made
//	          v
//	   +--- taken  prepare (code, caches, image, container) | accept
//	   |      |                both done, want is still run
//	   |      v
//	   |   started  Start; then wait for the first of these
//	   |    |   |
//	   |    |   +-- report, timeout, want, full disk --> stopping  Stop, read on
//	   |    | exit, log read                               |
//	   |    v                                              v
//	   +-> ended  the outcome stands | report it, remove the container | ship
//	refused   |                         log, artifacts, status.json
//	rejected  v
//	canceled shipped  report final, give everything back
//	          |
//	          v
//	       not in the journal
type worker struct {
	sup   *Supervisor
	id    ci.AttemptID
	path  logpath.Path
	rlog  *slog.Logger
	entry Entry         // of the goroutine that runs the machine
	grace time.Duration // of the step, from a cancel to its SIGKILL

	mayRun  bool            // user code may have been started, here or by an earlier process
	tried   bool            // it may have been prepared before, here or by an earlier process
	cleared <-chan struct{} // closed when nothing of the runtime is left; nil before this process sees to it
	badPath error           // the assignment names no place for the log
	log     Log
	tasks   *lifecycle.Tasks
	lease   lease
	unkept  time.Time // since when the journal takes nothing of it; zero while it does

	forgotten bool // it was accepted once, and the journal does not know it

	assigned     Assignment // never changes, so that other goroutines may read it
	launch       launch
	interrupted  atomic.Bool   // an interruption was tried
	reported     chan struct{} // closed once a report has been answered
	reportedOnce sync.Once

	secrets   *masking
	services  liveServices
	repo      string        // the repository URL as assigned; valid once repoKnown is closed
	repoKnown chan struct{} // see learnRepo
	closed    chan struct{} // closed once the step's endpoints are
	closeOnce sync.Once
	// removed is closed when the step's container is gone and the attempt has left its private engine.
	removed     chan struct{}
	removedOnce sync.Once

	mu     sync.Mutex
	wanted ci.Want
	why    ci.Reason
	stop   context.CancelCauseFunc // ends what an unwanted attempt must not go on with
	hints  map[string][]byte       // reports put below LOG_PATH, not read yet; nil: the store has it
	poke   chan struct{}           // capacity 1: hints
	news   Progress

	// restored has the paths of the inputs. It is not journaled, because a restart repeats the preparation.
	restored []string
}

// errUnwanted is why a wanted context ends.
var errUnwanted = errors.New("the attempt is not wanted any more")

func newWorker(s *Supervisor, e Entry) *worker {
	path, err := logpath.Parse(e.Assignment.LogPath)
	w := &worker{
		sup: s, id: e.Assignment.Attempt, path: path, entry: e,
		rlog:  s.deps.Log.With("attempt", e.Assignment.Attempt, "step", e.Assignment.Step.ID, "run", e.Assignment.Run),
		hints: map[string][]byte{}, poke: make(chan struct{}, 1),
		news:  Progress{Attempt: e.Assignment.Attempt, Fence: e.Assignment.Fence},
		tried: e.Stage == StageTaken,
		grace: cmp.Or(max(0, e.Assignment.Step.CancelGrace), defaultGrace),
	}
	w.badPath = err
	w.secrets, w.repoKnown, w.closed = newMasking(), make(chan struct{}), make(chan struct{})
	w.removed = make(chan struct{})
	if !hasSecrets(&e.Assignment.Step) {
		w.secrets.set(w.localMasker(&e.Assignment))
	}
	// Coordinators that are not upgraded yet assign URLs with passwords.
	if url, login := ci.SplitRepoLogin(e.Assignment.Source.Repo); login != "" {
		w.learnRepo(e.Assignment.Source.Repo)
		w.entry.Assignment.Source.Repo, w.entry.RepoLoginOmitted = url, true
	}
	w.assigned = w.entry.Assignment
	w.reported = make(chan struct{})
	if e.Stage != "" && e.Stage != StageTaken {
		w.launch.commit() // an earlier process may have started the step
	}
	return w
}

// want takes the coordinator's wish; it only moves forward.
func (w *worker) want(want ci.Want, why ci.Reason) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if want <= w.wanted {
		return
	}
	w.wanted, w.why = want, why
	if w.stop != nil {
		w.stop(errUnwanted)
	}
}

// drop takes note that the attempt is not this agent's any more.
func (w *worker) drop() {
	w.want(ci.WantCancel, ci.ReasonSuperseded)
}

func (w *worker) unwanted() (ci.Want, ci.Reason) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.wanted, w.why
}

// hint takes the newest word of a report.
func (w *worker) hint(name string, body []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hints[name] = body
	w.wake()
}

// remind takes word of reports that may be older than a hint.
func (w *worker) remind(puts map[string][]byte) {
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
	case w.poke <- struct{}{}:
	default: // it looks at all hints anyway
	}
}

// heard returns the hints since the last call.
func (w *worker) heard() map[string][]byte {
	w.mu.Lock()
	defer w.mu.Unlock()
	hints := w.hints
	w.hints = map[string][]byte{}
	return hints
}

func (w *worker) progress() Progress {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.news
}

// tell changes what heartbeats say.
func (w *worker) tell(change func(p *Progress)) {
	w.mu.Lock()
	change(&w.news)
	w.news.Note = words(w.news.Note, maxNote)
	w.mu.Unlock()
	w.sup.change()
}

// run moves the machine until the attempt is over, which it answers with true,
// or ctx ends.
func (w *worker) run(ctx context.Context) bool {
	w.tasks = lifecycle.NewTasks(ctx)
	defer w.leave()
	wantCtx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	w.mu.Lock()
	w.stop = stop
	if w.wanted != ci.WantRun {
		stop(errUnwanted)
	}
	w.mu.Unlock()
	b := patience()
	for {
		over, err := w.step(ctx, wantCtx)
		switch {
		case over:
			return true
		case ctx.Err() != nil:
			return false
		case err == nil:
			b.Reset()
			continue
		}
		w.rlog.Warn("an attempt is not making progress; retrying", "stage", w.entry.Stage, "error", err)
		if !retry.Pause(ctx, b.Next()) {
			return false
		}
	}
}

// leave lets go of everything that belongs to this process.
func (w *worker) leave() {
	if err := w.tasks.Stop(); err != nil {
		w.rlog.Error("an attempt's task failed", "error", err)
	}
	w.closeLog()
}

func (w *worker) closeLog() {
	if w.log == nil {
		return
	}
	if err := w.log.Close(); err != nil {
		w.rlog.Warn("cannot close a log", "error", err)
	}
	w.log = nil
}

// step makes one transition. wantCtx ends with ctx or when the attempt is not
// wanted any more.
func (w *worker) step(ctx, wantCtx context.Context) (over bool, err error) {
	if w.entry.Stage == "" {
		return w.begin(ctx)
	}
	if err := w.reopen(); err != nil {
		return false, err
	}
	switch w.entry.Stage {
	case StageTaken:
		return w.prepare(ctx, wantCtx)
	case StageStarted:
		return false, w.watch(ctx, wantCtx)
	case StageStopping:
		return false, w.halt(ctx)
	case StageEnded:
		return false, w.ship(ctx)
	case StageShipped:
		err := w.conclude(ctx)
		return err == nil, err
	default:
		// A newer agent wrote it. Nothing is touched, so that it can go on.
		return false, fmt.Errorf("cannot resume from unknown stage %q of the journal", w.entry.Stage)
	}
}

// move journals the entry at a stage.
func (w *worker) move(to Stage, change func(e *Entry)) error {
	next := w.entry
	next.Stage = to
	change(&next)
	if to == StageEnded {
		next.EndedFor = w.sup.deps.Boottime()
		w.noteFailure(next.Outcome)
	}
	failpoint.Hit("before journal " + string(to))
	if err := w.sup.journal.Put(&next); err != nil {
		if !w.goesOn(to, err) {
			return err
		}
	} else {
		w.unkept = time.Time{}
	}
	failpoint.Hit("after journal " + string(to))
	w.rlog.Debug("attempt moves", "from", w.entry.Stage, "to", to)
	w.entry = next
	return nil
}

// begin takes the attempt. What cannot even be journalled is sent away at once.
func (w *worker) begin(ctx context.Context) (over bool, err error) {
	if w.forgotten {
		return w.giveUp(ctx)
	}
	if err = w.badPath; err == nil {
		err = w.room()
	}
	if err == nil {
		if err := w.sup.journal.PutIndex(w.sup.Seen()); err != nil {
			w.rlog.Warn("cannot save the index of the set", "error", err)
		}
		err = w.move(StageTaken, func(*Entry) {})
	}
	if err == nil {
		if err = w.reopen(); err == nil {
			return false, nil
		}
	}
	if ctx.Err() != nil {
		return false, err
	}
	o := ofPrepare(fmt.Errorf("cannot take the attempt: %w", err))
	if err := w.report(ctx, PhaseRejected, o); err != nil {
		return false, err
	}
	if err := w.tasks.Stop(); err != nil {
		w.rlog.Error("an attempt's task failed", "error", err)
	}
	w.closeLog()
	// On a read-only disk, this fails even if nothing was created. A leftover is swept, or dropped
	// by the next agent process.
	err = errors.Join(w.sup.deps.RemoveAll(w.dir()), w.sup.journal.Remove(w.id))
	if err != nil {
		w.rlog.Warn("cannot clean up after a rejected attempt", "error", err)
	}
	return true, nil
}

// giveUp ends an attempt that this agent has accepted, and of which its journal knows
// nothing: it may have run, so it must not begin again, and nobody else would end it.
// What is left of it goes first, since the next one may start once it is lost.
func (w *worker) giveUp(ctx context.Context) (over bool, err error) {
	if _, err := w.runtime(); err != nil {
		return false, w.absent(ctx, ctx, err)
	}
	o := Outcome{
		State: ci.AttemptLost, Reason: ci.ReasonAgentLost, FinishedAt: time.Now(),
		Message: "the agent has lost its record of this attempt: what has become of it is not known",
	}
	w.rlog.Error("an attempt that is not in the journal was accepted before; it is given up")
	if err := w.remove(ctx, &w.entry, o); err != nil {
		return false, err
	}
	if err := w.report(ctx, PhaseFinal, o); err != nil {
		return false, err
	}
	err = w.sup.deps.RemoveAll(w.dir())
	return err == nil, err
}

// reopen takes up what a machine past its beginning needs in this process: the
// attempt's folder and its log.
func (w *worker) reopen() error {
	if w.log != nil {
		return nil
	}
	ran := w.entry.Stage == StageStarted || w.entry.Stage == StageStopping
	restarted := w.entry.BootID != w.sup.deps.BootID && (w.entry.Stage == StageTaken || ran)
	if restarted {
		o := Outcome{State: ci.AttemptLost, Reason: ci.ReasonAgentLost, Message: "the host was restarted", FinishedAt: time.Now()}
		if err := w.move(StageEnded, func(e *Entry) { e.Outcome = &o }); err != nil {
			return err
		}
	}
	// Containers of other users pass through it to the report folder.
	w.sup.folders.RLock()
	err := os.MkdirAll(w.dir(), 0o755)
	w.sup.folders.RUnlock()
	if err != nil {
		return fmt.Errorf("cannot create the attempt's directory: %w", err)
	}
	log, err := w.sup.deps.Logs.Open(w.id, filepath.Join(w.dir(), logDir), w.path)
	if err != nil {
		return err
	}
	w.log = maskedLog{log, w.secrets}
	if ran && !restarted && !w.secrets.isKnown() {
		w.restoreMasking()
	}
	if restarted && ran {
		log.Lacks("the host was restarted: what the step printed last may be missing")
	}
	w.tasks.Go("log", func(ctx context.Context) {
		if err := log.Run(ctx); err != nil && ctx.Err() == nil {
			w.rlog.Error("a log cannot be shipped", "error", err)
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

// send is report for any goroutine.
func (w *worker) send(ctx context.Context, r Report) error {
	phase := r.Phase
	defer w.reportedOnce.Do(func() { close(w.reported) })
	return w.sup.forever(ctx, fmt.Sprintf("report attempt %s %s", w.id, phase), func() error {
		failpoint.Hit("before report " + phase)
		accepted, err := w.sup.deps.Session.Report(ctx, r)
		failpoint.Hit("after report " + phase)
		switch {
		case ci.KindOf(err) == ci.Invalid && r.Outcome != ci.AttemptLost:
			// No repetition makes it right, and without any report the attempt is never over.
			r = Report{
				Attempt: r.Attempt, Fence: r.Fence, Phase: PhaseFinal, Outcome: ci.AttemptLost, Reason: ci.ReasonInfra,
				Message: words("the coordinators do not take the agent's report: "+err.Error(), maxMessage),
			}
			return err
		case refused(err):
			w.rlog.Warn("a report was refused", "phase", phase, "error", err)
			return nil
		case err == nil && !accepted:
			w.rlog.Info("a report came late: another result stands", "phase", phase)
		}
		return err
	})
}

func (w *worker) reportOf(phase string, o Outcome) Report {
	e := &w.entry
	r := Report{
		Attempt: w.id, Fence: e.Assignment.Fence, Phase: phase, Outcome: o.State,
		Reason: o.Reason, Message: o.Message, Exited: o.Exited, ExitCode: o.ExitCode, Outputs: o.Outputs,
		Log: e.Manifest, Artifacts: e.Artifacts,
		StartedAt: e.StartedAt, FinishedAt: o.FinishedAt, ImageDigest: e.Handle.ImageDigest, Usage: e.Usage,
	}
	if e.Assignment.Step.SkipIfPassed {
		r.ServiceDigests = strings.Fields(e.Handle.ServiceDigests)
	}
	switch {
	case phase == PhaseRejected:
		r.Outcome = 0
	case phase == PhaseExited:
		r.Artifacts = nil // an earlier try may have them; the final report tells
	case phase == PhaseFinal && e.Told:
		r.Outputs = nil // with a long list of artifacts they would be too much for one entry of the log
	}
	return r
}

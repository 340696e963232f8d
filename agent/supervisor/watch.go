package supervisor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/logpath"
)

const (
	reportPoll = 250 * time.Millisecond
	// state.json follows a step no faster than this, and not at all while the
	// step is younger.
	statePace = 2 * time.Second
	// A step that has reported its end may go by itself for settleTime, then
	// has reportGrace after the signal: all in all it is gone within 2 s.
	settleTime  = 400 * time.Millisecond
	reportGrace = 300 * time.Millisecond
	// readOn bounds how long the end of a log may stand still while it is read once the
	// step is over, while its engine is away.
	readOn = time.Minute
	// exitWait bounds how long a stopped step's exit code is asked for.
	exitWait = 10 * time.Second
	// doorsWait bounds how long nobody watches a step because its doors do not open, and
	// beganWait how long the runtime may take to say that it has not begun.
	doorsWait = 5 * time.Second
	beganWait = time.Second
	// lateWait is how long an agent that comes back after a step's timeout waits to hear
	// whether it has ended: an engine that is asked about all of them at once takes its time.
	lateWait  = 10 * time.Second
	hintFetch = 2 * time.Second
	// reportWait bounds how long the outcome of a step that is over waits for a report that
	// only the store has.
	reportWait = time.Minute
)

// stretch is the time during which this process watches user code.
type stretch struct {
	w       *worker
	rt      runtime.Runtime
	tasks   *lifecycle.Tasks
	exit    chan runtime.Exit
	read    chan error // the log is read, or cannot be written
	drained bool       // read has given its one value
	files   *reportDir
	last    *logpath.Report // newest report of the step
	final   *logpath.Report // its final word; a failure beats a success
	file    *FileReport
	stateAt time.Time
	stale   bool // state.json is behind
	used    *meter
	// overDisk receives the verdict of limitDisk.
	overDisk chan Outcome
	// splitting is set once the request of `slipway step split` is being answered.
	splitting bool
}

func (w *worker) newStretch(ctx context.Context, rt runtime.Runtime) *stretch {
	s := &stretch{
		w: w, rt: rt, tasks: lifecycle.NewTasks(ctx),
		exit: make(chan runtime.Exit, 1), read: make(chan error, 1),
		files: newReportDir(w.reportDir(), w.secrets), stateAt: time.Now(), stale: true,
		used: newMeter(w, rt), overDisk: make(chan Outcome, 1),
	}
	// The tasks outlast moves of the machine, which replace w.entry.
	handle, log := w.entry.Handle, w.log
	s.tasks.Go("logs", func(ctx context.Context) { s.read <- w.readLog(ctx, rt, handle, log) })
	s.tasks.Go("usage", s.used.run)
	return s
}

// await has the exit arrive when it is known.
func (s *stretch) await() {
	w, handle := s.w, s.w.entry.Handle
	s.tasks.Go("wait", func(ctx context.Context) {
		err := w.sup.forever(ctx, "wait for attempt "+string(w.id), func() error {
			exit, err := s.rt.Wait(ctx, handle)
			if err == nil {
				s.exit <- exit
			}
			return err
		})
		if err != nil {
			return // the agent stops, or has seen enough
		}
	})
}

// end stops what watches; user code is not touched.
func (s *stretch) end() {
	if err := s.tasks.Stop(); err != nil {
		s.w.rlog.Error("a watcher failed", "error", err)
	}
}

// spoolError marks a failure of the agent's own disk.
type spoolError struct{ error }

func (e *spoolError) Unwrap() error { return e.error }

// spool tells failures of the log from those of the runtime, and lets the
// runtime wait while the log has no room.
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

// readLog reads the runtime's log to its end, through failures of the runtime.
func (w *worker) readLog(ctx context.Context, rt runtime.Runtime, handle runtime.Handle, log Log) error {
	if err := w.secrets.await(ctx); err != nil {
		return err
	}
	masker, lost := w.secrets.current()
	if lost != nil {
		log.Lacks("the rest of the output is withheld: %v", lost)
		return nil
	}
	read := func() error {
		if masker == nil {
			return rt.Logs(ctx, handle, log.Cursor(), spool{log, ctx})
		}
		sink := newMaskSink(spool{log, ctx}, masker, log.Cursor())
		if err := rt.Logs(ctx, handle, sink.at, sink); err != nil {
			return err
		}
		return sink.flush()
	}
	var bad *spoolError
	err := w.sup.forever(ctx, "read the log of attempt "+string(w.id), func() error {
		err := read()
		if errors.As(err, &bad) {
			return nil // no repetition helps
		}
		return err
	})
	if bad != nil {
		return bad
	}
	return err
}

// watch leads from started to stopping or ended.
func (w *worker) watch(ctx, wantCtx context.Context) error {
	rt, err := w.runtime()
	if err != nil {
		return w.absent(ctx, wantCtx, err)
	}
	if !w.mayRun && wantCtx.Err() != nil && ctx.Err() == nil {
		return w.finish(w.unstarted(), nil) // just before it would have started
	}
	again, shut := w.mayRun, false
	if again {
		if shut, err = w.resume(ctx, wantCtx, rt); err != nil {
			return err
		}
	}
	switch o, err := w.start(ctx, wantCtx, rt); {
	case errors.Is(err, errCutShort):
		o := ofWant(w.unwanted())
		return w.move(StageStopping, func(e *Entry) { e.Verdict = &o })
	case err != nil:
		return err
	case o != nil:
		return w.finish(*o, nil)
	}
	s := w.newStretch(ctx, rt)
	defer s.end()
	s.await()
	s.limitDisk()
	if shut {
		s.openDoors()
	}
	if again {
		w.remind(w.recall(ctx, map[string][]byte{})) // what was put while no agent was there to see it
	}
	verdict, exit, err := s.loop(ctx, wantCtx)
	switch {
	case err != nil:
		return err
	case exit == nil:
		return w.move(StageStopping, func(e *Entry) { e.Verdict, e.Report = verdict, s.file })
	}
	return s.exited(ctx, verdict, *exit)
}

// resume makes ready for user code that may be running already. Doors that cannot be
// opened now keep it from its start, but nobody from watching or stopping it.
func (w *worker) resume(ctx, wantCtx context.Context, rt runtime.Runtime) (shut bool, err error) {
	if w.leased() {
		if err := w.takeLease(); err != nil {
			w.rlog.Warn("a lease is not renewed", "error", err)
		}
	}
	short, cancel := context.WithTimeout(wantCtx, doorsWait)
	defer cancel()
	if _, err = w.open(short, &w.entry); err == nil || wantCtx.Err() != nil {
		return false, nil
	}
	short, cancel = context.WithTimeout(ctx, beganWait)
	defer cancel()
	if _, never := rt.Wait(short, w.entry.Handle); never != nil && short.Err() == nil {
		return false, err
	}
	return true, nil
}

// openDoors opens the doors of user code that runs once that is possible.
func (s *stretch) openDoors() {
	w, e := s.w, s.w.entry
	s.tasks.Go("doors", func(ctx context.Context) {
		_ = w.sup.forever(ctx, "open the endpoints of attempt "+string(w.id), func() error { // it fails when nobody needs them
			_, err := w.open(ctx, &e)
			return err
		})
	})
}

// loop waits for the first thing that ends the step: its exit, or a verdict.
func (s *stretch) loop(ctx, wantCtx context.Context) (*Outcome, *runtime.Exit, error) {
	w := s.w
	limit, done := w.timeout()
	defer done()
	poll := time.NewTicker(reportPoll)
	defer poll.Stop()
	cut := w.underLease()
	for {
		poke := w.poke
		if !w.secrets.isKnown() {
			poke = nil // reports wait until they can be masked
		}
		select {
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		case exit := <-s.exit:
			return nil, &exit, nil
		case err := <-s.read:
			if ctx.Err() != nil {
				return nil, nil, ctx.Err() // which is all that err says
			}
			if s.drained = true; err != nil {
				o := Outcome{State: ci.AttemptFailed, Reason: reasonOf(err), Message: err.Error()}
				w.blameDisk(&o)
				return &o, nil, nil
			}
			continue // the exit is about to be known
		case <-wantCtx.Done():
			if ctx.Err() != nil {
				return nil, nil, ctx.Err()
			}
			o := ofWant(w.unwanted())
			return &o, nil, nil
		case <-cut:
			o, exit := s.fenced(ctx)
			return o, exit, ctx.Err()
		case o := <-s.overDisk:
			w.log.Say("%s", o.Message)
			return &o, nil, nil
		case <-limit:
			select {
			case exit := <-s.exit: // it came while something else was waited for
				return nil, &exit, nil
			default:
			}
			step := w.entry.Assignment.Step
			w.log.Say("stopped: the step's timeout of %s expired", step.Timeout)
			return &Outcome{State: ci.AttemptTimedOut, Reason: ci.ReasonTimeout, Message: fmt.Sprintf("stopped after its timeout of %s", step.Timeout)}, nil, nil
		case <-poll.C:
			s.look()
			s.serveSplit()
			s.state(ctx)
		case <-poke:
			if missing := s.fetch(ctx, w.heard()); len(missing) > 0 {
				w.later(missing)
			}
		}
		if o, exit := s.reported(ctx); o != nil {
			return o, exit, nil
		}
	}
}

// timeout returns a channel that receives when the step's time is up. Time
// counts from the start, whoever was there to watch; but an agent that comes back
// late hears first how the step has ended meanwhile.
func (w *worker) timeout() (<-chan time.Time, func()) {
	limit := w.entry.Assignment.Step.Timeout
	if limit <= 0 {
		return nil, func() {}
	}
	left := limit - (w.sup.deps.Boottime() - w.entry.StartedFor)
	t := time.NewTimer(max(left, min(lateWait, limit)))
	return t.C, func() { t.Stop() }
}

// reported returns a verdict when the step has said that it is over and that
// counts. The step gets a moment to go by itself.
func (s *stretch) reported(ctx context.Context) (*Outcome, *runtime.Exit) {
	if s.final == nil || s.w.entry.Assignment.Step.Completion == ci.CompletionExit {
		return nil, nil
	}
	o := Outcome{}
	o.State, o.Reason, o.Message = ofReport(*s.final)
	timer := time.NewTimer(settleTime)
	defer timer.Stop()
	select {
	case exit := <-s.exit:
		return &o, &exit
	case <-timer.C:
	case <-ctx.Done():
	}
	return &o, nil // the verdict stands also when the agent stops here
}

// look reads what is new in the report folder.
func (s *stretch) look() {
	if !s.w.secrets.isKnown() {
		return
	}
	for _, p := range s.files.poll() {
		s.take(p.Report, &p.file)
	}
}

// fetch takes the reports that the step put through S3, and returns those that only the
// store has and does not give now.
func (s *stretch) fetch(ctx context.Context, puts map[string][]byte) (missing map[string][]byte) {
	w := s.w
	missing = map[string][]byte{}
	for _, name := range logpath.ReportNames { // in this order: the map has none
		body, put := puts[name]
		if !put {
			continue
		}
		if body == nil {
			var err error
			if body, err = w.ask(ctx, name); ci.KindOf(err) == ci.NotFound {
				continue
			}
			if err != nil {
				w.rlog.Debug("cannot read a report from the store yet", "name", name, "error", err)
				missing[name] = nil
				continue
			}
		}
		r, _, err := w.secrets.report(body)
		if err != nil {
			w.log.Say("$LOG_PATH/%s is not used: %v", name, err)
			continue
		}
		s.take(r, nil)
	}
	return missing
}

// ask reads a report from the store.
func (w *worker) ask(ctx context.Context, name string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, hintFetch)
	defer cancel()
	return w.sup.deps.Store.GetReport(ctx, w.path.Key(name))
}

// fetchAll takes what the step has put by its end, which may decide how it ended: a store
// that stumbles is asked for a while.
func (s *stretch) fetchAll(ctx context.Context) {
	missing := s.w.recall(ctx, s.w.heard())
	b := patience()
	for end := time.Now().Add(reportWait); ; {
		missing = s.fetch(ctx, missing)
		if len(missing) == 0 {
			return
		}
		if time.Now().After(end) {
			names := strings.Join(slices.Sorted(maps.Keys(missing)), " and ")
			s.w.log.Say("$LOG_PATH/%s is not used: the store did not give it for %s", names, reportWait)
			return
		}
		if !retry.Pause(ctx, b.Next()) {
			return
		}
	}
}

// recall adds the reports that the step has put to those that were heard of: at its exit,
// the word of them may still be on its way, and who comes back has not heard it.
func (w *worker) recall(ctx context.Context, heard map[string][]byte) map[string][]byte {
	if w.sup.deps.Doors == nil || !reachesS3(&w.entry.Assignment.Step) {
		return heard
	}
	short, cancel := context.WithTimeout(ctx, doorsWait)
	defer cancel()
	puts, err := w.sup.deps.Doors.Puts(short, w.id)
	if err != nil && ctx.Err() == nil {
		w.rlog.Warn("cannot ask what reports a step has put; the store is asked for them", "error", err)
		for _, name := range logpath.ReportNames {
			if _, known := heard[name]; !known {
				heard[name] = nil
			}
		}
		return heard
	}
	maps.Copy(heard, puts)
	return heard
}

// later asks for reports again, after a pause.
func (w *worker) later(missing map[string][]byte) {
	w.tasks.Go("report", func(ctx context.Context) {
		if retry.Pause(ctx, time.Second) {
			w.remind(missing)
		}
	})
}

// take notes a report. What a step hands on stays with its last word where only another
// report has it, and no progress comes after that.
func (s *stretch) take(r logpath.Report, file *FileReport) {
	if s.last != nil {
		if s.last.State.Final() && !r.State.Final() {
			return // they are read again at the end, through two ways
		}
		if len(r.Outputs) == 0 {
			r.Outputs = s.last.Outputs
		}
	}
	if r.State.Final() && (s.final == nil || r.State == logpath.ReportFailed) {
		s.final, s.file = &r, file
	}
	s.last, s.stale = &r, true
	s.w.tell(func(p *Progress) { p.Progress, p.Note = r.Progress, r.Message })
}

// state puts state.json now and then, beside everything else.
func (s *stretch) state(ctx context.Context) {
	if !s.stale || time.Since(s.stateAt) < statePace {
		return
	}
	s.stateAt, s.stale = time.Now(), false
	w := s.w
	started := w.entry.StartedAt
	state := logpath.State{Attempt: w.id, Fence: w.entry.Assignment.Fence, State: ci.AttemptRunning.String(), StartedAt: &started, At: s.stateAt, Usage: logpath.NewUsageStatus(s.used.total())}
	if s.last != nil {
		state.Progress, state.Message = s.last.Progress, s.last.Message
	}
	s.tasks.Go("state", func(ctx context.Context) {
		if err := w.sup.deps.Store.PutState(ctx, w.path, state); err != nil {
			w.rlog.Debug("cannot put the live state", "error", err)
		}
	})
}

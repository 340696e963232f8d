package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/failpoint"
)

const (
	defaultSignal = "SIGTERM"
	defaultGrace  = 10 * time.Second
)

// exited leads to ended after the user's code has ended. A verdict that stood
// before the exit counts.
func (s *stretch) exited(ctx context.Context, verdict *Outcome, exit runtime.Exit) error {
	s.used.take(exit.Usage)
	if err := s.w.secrets.await(ctx); err != nil {
		return err
	}
	s.w.log.Ending()
	failpoint.Hit("after exit")
	if err := s.drain(ctx); err != nil {
		return err
	}
	failpoint.Hit("after log")
	if err := s.lastLook(ctx); err != nil {
		return err
	}
	s.fetchAll(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	var o Outcome
	if verdict != nil {
		o = *verdict
		o.Exited, o.ExitCode = true, exit.Code
	} else {
		o = ofExit(exit, s.w.entry.Assignment.Step.Completion, s.final)
		s.w.blameDisk(&o)
		s.w.blameFaultyDisk(&o)
		s.w.blameEngine(ctx, &o)
		if s.w.blameEngineLimits(ctx, &o); ctx.Err() != nil {
			return ctx.Err()
		}
		s.w.countResult(&o)
		if o.State == ci.AttemptSucceeded && exit.Message != "" { // a failure's is told with it
			s.w.log.Say("%s", exit.Message)
		}
	}
	o.FinishedAt = exit.At
	s.w.checkSplit(&o, s.files)
	if err := s.w.checkShare(ctx, &o, s.files); err != nil {
		return err
	}
	if err := s.w.uploadSteps(ctx, &o, s.files); err != nil {
		return err
	}
	s.w.appendServiceLogs(ctx, "")
	return s.w.finish(o, s)
}

// drain waits until the log of user code that has ended is read.
func (s *stretch) drain(ctx context.Context) error {
	if s.drained {
		return nil
	}
	err := s.readOn(ctx)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err != nil {
		s.w.log.Lacks("the end of the log could not be read: %v", err)
	}
	return nil
}

// readOn waits for the log's end as long as it comes closer: what a fast step
// has printed may take many times its own life to be read.
func (s *stretch) readOn(ctx context.Context) error {
	ticker := time.NewTicker(readOn)
	defer ticker.Stop()
	for before := s.w.log.Cursor(); ; {
		select {
		case err := <-s.read:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-ticker.C:
		}
		now := s.w.log.Cursor()
		if now == before {
			return fmt.Errorf("nothing of it came for %s", readOn)
		}
		before = now
	}
}

// halt leads from stopping to ended: it stops user code for a reason that is
// settled already, and reads what it still says.
func (w *worker) halt(ctx context.Context) error {
	rt, err := w.runtime()
	if err != nil {
		return w.absent(ctx, ctx, err)
	}
	s := w.newStretch(ctx, rt)
	defer s.end()
	s.file = w.entry.Report
	step := w.entry.Assignment.Step
	signal, grace := cmp.Or(step.CancelSignal, defaultSignal), w.grace
	v := w.entry.Verdict
	reported := v.State == ci.AttemptSucceeded || v.Reason == ci.ReasonReportedFailure
	if reported {
		grace = min(grace, reportGrace) // it has said itself that it is over
	}
	s.used.sample(ctx) // what there is to count is about to go
	if w.entry.Verdict.Reason == ci.ReasonSelfFenced {
		signal = defaultSignal
		if _, fence := w.sup.leases.over(); fence < grace {
			grace = fence
		}
	}
	if w.leased() { // a grace may be longer than the lease
		if err := w.takeLease(); err != nil {
			w.rlog.Warn("a lease is not renewed", "error", err)
		}
	}
	w.markActionsJobCanceled()
	if err := w.sup.forever(ctx, "stop attempt "+string(w.id), func() error {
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
	exit, err := s.stopped(ctx)
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err == nil:
		o.Exited, o.ExitCode, o.FinishedAt = true, exit.Code, exit.At
		s.used.take(exit.Usage)
	case ci.KindOf(err) == ci.Conflict:
		return w.finish(o, s) // it never ran, and has no log
	default:
		w.rlog.Info("cannot determine how a stopped step has exited", "error", err)
	}
	if err := s.drain(ctx); err != nil {
		return err
	}
	if err := s.lastLook(ctx); err != nil {
		return err
	}
	if reported {
		s.fetchAll(ctx) // for its outputs
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	w.checkSplit(&o, s.files)
	if err := w.checkShare(ctx, &o, s.files); err != nil {
		return err
	}
	if err := w.uploadSteps(ctx, &o, s.files); err != nil {
		return err
	}
	w.appendServiceLogs(ctx, "")
	return w.finish(o, s)
}

// lastLook reads the report folder of user code that has ended. What that has kept to its own
// user, the agent takes over before, with the workspace where artifacts come from there.
func (s *stretch) lastLook(ctx context.Context) error {
	w := s.w
	if takeOver := w.sup.deps.TakeOver; takeOver != nil && w.executor() != ci.ExecutorProcess {
		dirs := []string{w.reportDir()}
		if len(w.entry.Assignment.Step.Artifacts) > 0 {
			dirs = append(dirs, w.entry.Workspace.Dir)
		}
		err := takeOver(ctx, dirs...)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err != nil {
			w.log.Say("the agent may not read all that the step has left: %v", err)
		}
	}
	s.look()
	return nil
}

// stopped asks how user code has exited that does not run any more. It fails for code
// that never ran.
func (s *stretch) stopped(ctx context.Context) (exit runtime.Exit, err error) {
	ctx, cancel := context.WithTimeout(ctx, exitWait)
	defer cancel()
	var never error
	err = s.w.sup.forever(ctx, "ask for the exit of attempt "+string(s.w.id), func() error {
		exit, err = s.rt.Wait(ctx, s.w.entry.Handle)
		if ci.KindOf(err) == ci.Conflict {
			never = err
			return nil
		}
		return err
	})
	return exit, errors.Join(err, never)
}

// finish settles the outcome and leads to ended. s is nil where no user code ran.
func (w *worker) finish(o Outcome, s *stretch) error {
	if o.FinishedAt.IsZero() {
		o.FinishedAt = time.Now()
	}
	blameBase(&w.entry.Assignment.Step, &o)
	if s != nil {
		outputs, unreadable := s.files.outputs()
		for _, err := range s.files.problems() {
			w.log.Say("%v", err)
		}
		masker, _ := w.secrets.current() // if it is lost, no outputs were read
		for _, note := range o.settle(masker, outputs, unreadable, s.last) {
			w.log.Say("%s", note)
		}
	}
	used := w.entry.Usage
	if s != nil {
		used = s.used.total()
	}
	w.sayMemory(&o, used)
	o.Message = words(w.secrets.text(o.Message), maxMessage)
	if o.Message != "" && o.State != ci.AttemptSucceeded {
		w.log.Say("%s: %s", o.State, o.Message)
	}
	manifest, err := w.log.Manifest()
	if err != nil {
		w.rlog.Error("the end of a log is lost", "error", err)
	}
	return w.move(StageEnded, func(e *Entry) {
		e.Outcome, e.Manifest, e.Usage = &o, manifest, used
		if s != nil {
			e.Report = s.file
		}
	})
}

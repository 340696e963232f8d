package supervisor

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/failpoint"
	"github.com/slipway-ci/slipway/shared/logpath"
)

// ship leads from ended to shipped. Three things go on beside each other: the
// coordinator hears the outcome, so that what follows can start; the bucket gets the
// rest; and the container goes, for which nobody waits here. Where the bucket takes its
// time, the workspace goes too.
func (w *worker) ship(ctx context.Context) error {
	w.leaveLease()
	o := *w.entry.Outcome
	w.offerCaches(&o)
	w.clear(o)
	w.tell(func(p *Progress) {
		// What has never run goes from nothing to rejected: a word of reporting in between
		// would make that come too late.
		if p.State != 0 && o.State != ci.AttemptRejected {
			p.State = ci.AttemptReporting
		}
	})
	if o.Dropped {
		return w.move(StageShipped, func(*Entry) {})
	}
	w.awaitDetach(ctx)
	shipped, told := w.entry, false
	up, near := make(chan struct{}), w.sup.bucket.near()
	kept := make(chan Entry, 1)
	var vacated *Entry
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if o.State == ci.AttemptRejected {
			within(up, rejectWait) // it is the last report: who hears of it may look for the log
			return w.report(gctx, PhaseRejected, o)
		}
		if near && within(up, nearBucket) {
			return nil // the final report says it all, at once
		}
		told = true
		return w.report(gctx, PhaseExited, o)
	})
	uploading, over := w.uploadTime(gctx)
	g.Go(func() error {
		defer over()
		began := time.Now()
		switch err := w.upload(uploading, &shipped, kept); {
		case err != nil && overdue(uploading):
			w.forgo(uploading, &shipped, err)
			return nil
		case err != nil:
			return err
		}
		close(up)
		w.sup.bucket.took(time.Since(began))
		return nil
	})
	g.Go(func() error {
		vacated = w.vacate(uploading, kept)
		return nil
	})
	err := g.Wait()
	if vacated != nil {
		w.entry = *vacated // also for another try: the workspace may be another's by then
		shipped.giveBack()
	}
	if err != nil {
		return err
	}
	return w.move(StageShipped, func(e *Entry) {
		*e = shipped
		e.Stage, e.Told = StageShipped, told
	})
}

// nearness is how long the bucket took for what the last attempt left. Where it is about
// to have all of the next one, one report does for two.
type nearness struct{ last atomic.Int64 }

// rejectWait is the most that an attempt which could not start waits for the bucket before
// it goes to another agent.
const rejectWait = 2 * time.Second

// nearBucket is the most that an outcome waits for the bucket: what follows waits with it.
const nearBucket = 10 * time.Millisecond

func (n *nearness) took(d time.Duration) { n.last.Store(int64(max(d, 1))) }

func (n *nearness) near() bool {
	last := time.Duration(n.last.Load())
	return last > 0 && last <= nearBucket
}

// within waits for done to close, at most for d, and tells whether it has.
func within(done <-chan struct{}, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}

// clear begins to take the step off the host, unless that is under way.
func (w *worker) clear(o Outcome) {
	if w.cleared != nil {
		return
	}
	cleared, left := make(chan struct{}), w.entry // the worker goes on to write there
	w.cleared = cleared
	w.tasks.Go("remove", func(ctx context.Context) {
		if w.remove(ctx, &left, o) == nil {
			close(cleared)
		}
	})
}

// removeWait bounds how long an attempt, and with it its run, waits for a container that
// cannot be removed: nothing of the step runs any more, and sweeps go on trying.
const removeWait = 2 * time.Minute

// lateLook is when is looked again for what a step's Docker socket may have let through
// while it could not be closed.
const lateLook = 5 * time.Second

// remove takes the step off the host: its doors, its container, its caches. The
// doors go first: what comes through them later would be made after the sweep.
func (w *worker) remove(ctx context.Context, left *Entry, o Outcome) error {
	d, late := w.sup.deps, false
	if d.Doors != nil {
		if err := d.Doors.Close(ctx, &left.Assignment); err != nil && ctx.Err() == nil {
			w.rlog.Warn("cannot close a step's endpoints", "error", err)
			late = dockerMode(&left.Assignment) == ci.DockerHost
		}
	}
	w.closeOnce.Do(func() { close(w.closed) })
	if err := w.dropSecrets(); err != nil { // before the container, whose engine may hang
		w.rlog.Warn("cannot delete a step's secrets now; they are swept", "error", err)
	}
	within, cancel := context.WithTimeout(ctx, removeWait)
	defer cancel()
	again := func() error { return w.removeOnce(within, left) }
	err := w.sup.forever(within, "remove attempt "+string(w.id), again)
	if err == nil && late && retry.Pause(within, lateLook) {
		err = w.sup.forever(within, "remove what attempt "+string(w.id)+" made last", again)
	}
	w.removedOnce.Do(func() { close(w.removed) })
	switch {
	case ctx.Err() != nil:
		return err
	case err != nil:
		w.rlog.Error("what an attempt left cannot be removed now; it is swept once it can", "error", err)
	}
	if hasSecrets(&left.Assignment.Step) { // unmasked, and no reason to wait for the bucket
		if err := d.RemoveAll(w.reportDir()); err != nil {
			w.rlog.Warn("cannot delete a step's report directory now", "error", err)
		}
	}
	w.releaseCaches(ctx, left, &o)
	return nil
}

// endedSoftly tells a step that has ended by itself with a failure that is none. One that was
// canceled, say, or ran out of memory, may have left half of what belongs in its caches.
func endedSoftly(s *ci.Step, o *Outcome) bool {
	return o.State == ci.AttemptFailed && o.Reason == ci.ReasonExitCode && s.SoftFail.Covers(o.ExitCode, true)
}

func (w *worker) removeOnce(ctx context.Context, left *Entry) error {
	step, handle := &left.Assignment.Step, left.Handle
	// Where Prepare did not come back, it may have made something all the same.
	handle.Attempt, handle.DockerSocket, handle.Services = w.id, dockerMode(&left.Assignment) == ci.DockerHost, len(step.Services) > 0
	failpoint.Hit("before remove")
	err := w.removeFrom(ctx, executorOf(step), handle)
	if handle.DockerSocket && executorOf(step) != ci.ExecutorDocker {
		// What a process has made through its socket is the engine's.
		err = errors.Join(err, w.removeFrom(ctx, ci.ExecutorDocker, runtime.Handle{Attempt: w.id, DockerSocket: true}))
	}
	if engines := w.engines(&left.Assignment); engines != nil && err == nil {
		err = engines.Detach(ctx, &left.Assignment)
	}
	failpoint.Hit("after remove")
	return err
}

func (w *worker) removeFrom(ctx context.Context, executor string, handle runtime.Handle) error {
	rt := w.sup.deps.Runtimes[executor]
	if rt == nil {
		return nil // what an earlier agent has made is swept by one with the executor
	}
	return rt.Remove(ctx, handle)
}

// upload brings what the attempt leaves to the bucket, status.json last: once
// it is there, everything else is. kept gets the entry when the workspace is done with.
func (w *worker) upload(ctx context.Context, e *Entry, kept chan<- Entry) error {
	d := w.sup.deps
	failpoint.Hit("before upload")
	if err := w.artifacts(ctx, e); err != nil {
		return err
	}
	kept <- *e
	if e.Report != nil {
		if err := d.Store.PutReport(ctx, w.path.Key(e.Report.Name), e.Report.Data); err != nil {
			return err
		}
	}
	w.awaitSavedCaches(ctx)
	manifest, err := w.log.Finish(ctx)
	if err != nil {
		return err
	}
	e.Manifest = manifest
	failpoint.Hit("before status")
	err = d.Store.PutStatus(ctx, w.path, statusOf(e))
	failpoint.Hit("after status")
	return err
}

// artifacts collects what the step wants kept. Artifacts that cannot be kept
// fail a step that passed: what follows would miss them.
func (w *worker) artifacts(ctx context.Context, e *Entry) error {
	o := *e.Outcome
	var specs []ci.ArtifactSpec
	for _, spec := range e.Assignment.Step.Artifacts {
		if wants(spec.When, o.State == ci.AttemptSucceeded) && !unwrittenReport(e, spec) {
			specs = append(specs, spec)
		}
	}
	// A GitHub Actions job uploads artifacts by itself.
	if len(specs) == 0 && e.Assignment.Step.Actions == nil || e.Workspace.Dir == "" || e.StartedAt.IsZero() {
		return nil
	}
	select {
	case <-w.closed: // from here on, the step's S3 keys cannot replace an artifact
	case <-ctx.Done():
	}
	found, err := w.putArtifacts(ctx, e, specs)
	switch {
	case err != nil && overdue(ctx):
		err = fmt.Errorf("cannot save all artifacts: %w", errOverdue)
	case ctx.Err() != nil && !overdue(ctx):
		return ctx.Err()
	}
	e.Artifacts = logpath.Reportable(found, outputSize(o.Outputs)) // one report may carry both
	if err != nil {
		w.log.Say("%v", err)
		if o.State == ci.AttemptSucceeded {
			o.State, o.Reason, o.Message = ci.AttemptFailed, reasonOfFiles(err, ci.ReasonArtifactUpload), err.Error()
			e.Outcome = &o
		}
	}
	return nil
}

// wants reports whether artifacts kept "when" are kept now.
func wants(when string, passed bool) bool {
	switch when {
	case "always":
		return true
	case "failed":
		return !passed
	default:
		return passed
	}
}

func statusOf(e *Entry) logpath.Status {
	o := e.Outcome
	s := logpath.Status{
		Attempt: e.Assignment.Attempt, Fence: e.Assignment.Fence, State: o.State.String(),
		Reason: o.Reason, Message: o.Message, FinishedAt: o.FinishedAt, ImageDigest: e.Handle.ImageDigest,
		Usage: logpath.NewUsageStatus(e.Usage),
		Log:   logpath.NewLogStatus(e.Manifest), Outputs: map[string]string{}, Artifacts: []logpath.ArtifactStatus{},
	}
	if o.Exited {
		code := o.ExitCode
		s.ExitCode = &code
	}
	if !e.StartedAt.IsZero() {
		at := e.StartedAt
		s.StartedAt = &at
	}
	for k, v := range o.Outputs {
		s.Outputs[k] = v
	}
	for _, a := range e.Artifacts {
		s.Artifacts = append(s.Artifacts, logpath.ArtifactStatus{Path: a.Path, Size: a.Size, SHA256: a.SHA256})
	}
	return s
}

// conclude leads from shipped to the end: once the final report is committed,
// nothing of the attempt remains on the host.
func (w *worker) conclude(ctx context.Context) error {
	o := *w.entry.Outcome
	if !o.Dropped && o.State != ci.AttemptRejected {
		if err := w.report(ctx, PhaseFinal, o); err != nil {
			return err
		}
	}
	w.clear(o) // an earlier process may have done so: what it held was adopted
	select {
	case <-w.cleared:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := w.tasks.Stop(); err != nil {
		w.rlog.Error("an attempt's task failed", "error", err)
	}
	w.closeLog()
	b := patience()
	for n := 1; ; n++ {
		err := errors.Join(w.sup.deps.Workspaces.Release(w.id), w.sup.deps.RemoveAll(w.dir()))
		if err == nil {
			break
		}
		if n == 3 {
			// Its folder is swept when the agent starts; the attempt must not
			// stay for that.
			w.rlog.Warn("cannot delete what an attempt left", "error", err)
			break
		}
		if !retry.Pause(ctx, b.Next()) {
			return fmt.Errorf("cannot clean up attempt %s: %w", w.id, context.Cause(ctx))
		}
	}
	over := []any{"outcome", o.State, "reason", o.Reason}
	if w.entry.StartedFor > 0 && w.entry.BootID == w.sup.deps.BootID {
		over = append(over, "took", (w.sup.deps.Boottime() - w.entry.StartedFor).Round(time.Millisecond))
	}
	w.rlog.Info("attempt over", over...)
	failpoint.Hit("before journal removed")
	err := w.sup.journal.Remove(w.id)
	failpoint.Hit("after journal removed")
	return err
}

package supervisor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/failpoint"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

// ship moves the attempt from ended to shipped. It concurrently reports the outcome, so that dependent steps
// can start, and uploads the results. It also starts the container's removal in the background. If the upload
// is slow, it releases the workspace early.
func (w *worker) ship(ctx context.Context) error {
	w.releaseLease()
	o := *w.entry.Outcome
	w.startCleanup(o)
	w.updateProgress(func(p *wire.Progress) {
		// A rejected attempt must skip the reporting state: the coordinator would refuse the rejection after
		// a heartbeat with that state.
		if p.State != 0 && o.State != ci.AttemptRejected {
			p.State = ci.AttemptReporting
		}
	})
	err := cmp.Or(awaitClosed(ctx, w.committed), w.awaitImages(ctx))
	if err != nil {
		return err
	}
	if o.Dropped {
		return w.transition(StageShipped, func(*Entry) {})
	}
	w.awaitDetach(ctx)
	shipped, exitReported := w.entry, false
	shipped.CacheResults = w.cacheResults()
	shipped.Images = w.imageResults()
	uploaded, fast := make(chan struct{}), w.sup.uploads.isFast()
	artifactsDone := make(chan Entry, 1)
	var released *Entry
	g, gctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		if o.State == ci.AttemptRejected {
			closedWithin(uploaded, rejectWait) // this is the last report, so the log should be readable by then
			return w.report(gctx, wire.PhaseRejected, o)
		}
		if savesToolCaches(&w.entry) {
			closedWithin(w.endpointsClosed, toolCacheWait) // a dependent step on another host should find the entries
		}
		if hasNotes(&w.entry) && closedWithin(uploaded, notesWait) {
			return nil
		}
		if fast && closedWithin(uploaded, fastUpload) {
			return nil // the final report follows immediately and carries the outcome
		}
		exitReported = true
		return w.report(gctx, wire.PhaseExited, o)
	})
	uploading, cancelUpload := w.uploadContext(gctx)
	g.Go(func() error {
		defer cancelUpload()
		began := time.Now()
		switch err := w.upload(uploading, &shipped, artifactsDone); {
		case err != nil && overdue(uploading):
			w.abandonUpload(uploading, &shipped, err)
			return nil
		case err != nil:
			return err
		}
		close(uploaded)
		w.sup.uploads.record(time.Since(began))
		return nil
	})
	g.Go(func() error {
		released = w.releaseWorkspaceEarly(uploading, artifactsDone)
		return nil
	})
	err = g.Wait()
	if released != nil {
		w.entry = *released // a retry of ship must not use the workspace, which may have a new owner
		shipped.markReleased()
	}
	if err != nil {
		return err
	}
	return w.transition(StageShipped, func(e *Entry) {
		*e = shipped
		e.Stage, e.Told = StageShipped, exitReported
	})
}

// uploadLatency holds the duration of the last attempt's upload. If uploads are fast, a worker skips the
// exited report and sends only the final one.
type uploadLatency struct{ last atomic.Int64 }

// rejectWait bounds how long a rejection, and thus the retry on another agent, waits for the upload.
const rejectWait = 2 * time.Second

// fastUpload bounds how long the report of an outcome, and thus any dependent step, waits for the upload.
const fastUpload = 10 * time.Millisecond

func (n *uploadLatency) record(d time.Duration) { n.last.Store(int64(max(d, 1))) }

func (n *uploadLatency) isFast() bool {
	last := time.Duration(n.last.Load())
	return last > 0 && last <= fastUpload
}

// closedWithin waits up to d for done to be closed, and reports whether it was.
func closedWithin(done <-chan struct{}, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-done:
		return true
	case <-timer.C:
		return false
	}
}

// startCleanup commits the caches, runs remove and releases the caches in the background,
// once per agent process, and closes w.cleanedUp on success.
func (w *worker) startCleanup(o Outcome) {
	if w.cleanedUp != nil {
		return
	}
	cleanedUp, entry := make(chan struct{}), w.entry // a copy, because the worker keeps changing w.entry
	w.cleanedUp = cleanedUp
	w.tasks.Go("commit", func(ctx context.Context) {
		defer close(w.committed)
		w.commitCaches(ctx, &entry, &o)
	})
	w.tasks.Go("remove", func(ctx context.Context) {
		err := cmp.Or(w.remove(ctx, &entry, o), awaitClosed(ctx, w.committed))
		if err == nil {
			w.releaseCaches(ctx, &entry, &o)
			w.handOverImages(ctx, &entry.Assignment)
			close(cleanedUp)
		}
	})
}

// removeWait bounds how long an attempt, and thus its run, waits for a container that cannot be removed. The
// step has stopped by then, and the sweeps keep trying.
const removeWait = 2 * time.Minute

// secondRemoveDelay is the pause before a second removal, which catches resources that were created through a
// Docker socket that failed to close.
const secondRemoveDelay = 5 * time.Second

// remove closes the step's endpoints, and deletes its secrets and container. The
// endpoints are closed first, so that nothing is created through them after the removal.
func (w *worker) remove(ctx context.Context, entry *Entry, o Outcome) error {
	d, removeTwice := w.sup.deps, false
	saved := w.saveToolCaches(ctx, entry, &o)
	if !saved {
		return ctx.Err()
	}
	if d.Doors != nil {
		if err := d.Doors.Close(ctx, &entry.Assignment); err != nil && ctx.Err() == nil {
			w.logger.Warn("cannot close a step's endpoints", "error", err)
			removeTwice = dockerMode(&entry.Assignment) == ci.DockerHost
		}
	}
	w.closeOnce.Do(func() { close(w.endpointsClosed) })
	if err := w.dropSecrets(); err != nil { // before the container, whose engine may hang
		w.logger.Warn("cannot delete a step's secrets now; they are swept", "error", err)
	}
	w.commitImages(ctx, entry)
	removeCtx, cancel := context.WithTimeout(ctx, removeWait)
	defer cancel()
	try := func() error { return w.removeOnce(removeCtx, entry) }
	err := w.sup.retryForever(removeCtx, "remove attempt "+string(w.id), try)
	if err == nil && removeTwice && retry.Pause(removeCtx, secondRemoveDelay) {
		err = w.sup.retryForever(removeCtx, "remove what attempt "+string(w.id)+" made last", try)
	}
	w.removedOnce.Do(func() { close(w.removed) })
	switch {
	case ctx.Err() != nil:
		return err
	case err != nil:
		w.logger.Error("cannot remove an attempt's resources now; the periodic cleanup will retry", "error", err)
	}
	// The files are unmasked. The upload needs only the step's own masks, which a restarted agent reads again.
	if hasSecrets(&entry.Assignment.Step) && !w.secrets.hasAdded() {
		if err := d.RemoveAll(w.reportDir()); err != nil {
			w.logger.Warn("cannot delete a step's report directory now", "error", err)
		}
	}
	return nil
}

// isSoftFailure reports whether the step exited by itself with a code that soft_fail allows. A step that was
// canceled or ran out of memory does not qualify, because its caches may be partly written.
func isSoftFailure(s *ci.Step, o *Outcome) bool {
	return o.State == ci.AttemptFailed && o.Reason == ci.ReasonExitCode && s.SoftFail.Covers(o.ExitCode, true)
}

func (w *worker) removeOnce(ctx context.Context, entry *Entry) error {
	step, handle := &entry.Assignment.Step, entry.Handle
	// Even if Prepare never returned a handle, it may have created resources.
	handle.Attempt, handle.DockerSocket, handle.Services = w.id, dockerMode(&entry.Assignment) == ci.DockerHost, len(step.Services) > 0
	failpoint.Hit("before remove")
	err := w.removeFrom(ctx, executorOf(step), handle)
	if handle.DockerSocket && executorOf(step) != ci.ExecutorDocker {
		// Resources that a process step created through its socket are in the Docker engine.
		err = errors.Join(err, w.removeFrom(ctx, ci.ExecutorDocker, runtime.Handle{Attempt: w.id, DockerSocket: true}))
	}
	if engines := w.engines(&entry.Assignment); engines != nil && err == nil {
		err = engines.Detach(ctx, &entry.Assignment)
	}
	failpoint.Hit("after remove")
	return err
}

func (w *worker) removeFrom(ctx context.Context, executor string, handle runtime.Handle) error {
	rt := w.sup.deps.Runtimes[executor]
	if rt == nil {
		return nil // a later agent process that has the executor sweeps the leftovers
	}
	return rt.Remove(ctx, handle)
}

// upload stores the attempt's results in the bucket. It writes status.json last, so that file marks a
// complete upload. It sends the entry to artifactsDone once it no longer needs the workspace.
func (w *worker) upload(ctx context.Context, e *Entry, artifactsDone chan<- Entry) error {
	d := w.sup.deps
	failpoint.Hit("before upload")
	if err := w.uploadArtifacts(ctx, e); err != nil {
		return err
	}
	artifactsDone <- *e
	if e.Report != nil {
		if err := d.Store.PutReport(ctx, w.path.Key(e.Report.Name), e.Report.Data); err != nil {
			return err
		}
	}
	w.awaitSavedCaches(ctx)
	w.awaitToolCaches(ctx, e)
	manifest, err := w.log.Finish(ctx)
	if err != nil {
		return err
	}
	e.Manifest = manifest
	failpoint.Hit("before status")
	status := statusOf(e)
	status.WithoutSecrets = !w.secrets.hasValues(&e.Assignment.Step)
	err = d.Store.PutStatus(ctx, w.path, status)
	failpoint.Hit("after status")
	return err
}

// uploadArtifacts uploads the step's artifacts and records them in e. A failed upload fails a step that
// passed, because later steps may need the files.
func (w *worker) uploadArtifacts(ctx context.Context, e *Entry) error {
	o := *e.Outcome
	var specs []ci.ArtifactSpec
	for _, spec := range e.Assignment.Step.Artifacts {
		if whenMatches(spec.When, o.State == ci.AttemptSucceeded) && !unwrittenReport(e, spec) {
			specs = append(specs, spec)
		}
	}
	required := len(specs) > 0 || e.Assignment.Step.Actions != nil // notes alone do not decide the outcome
	specs = withNotes(specs, e)
	// A GitHub Actions job uploads artifacts by itself.
	if len(specs) == 0 && e.Assignment.Step.Actions == nil || e.Workspace.Dir == "" || e.StartedAt.IsZero() {
		return nil
	}
	select {
	case <-w.endpointsClosed: // from here on, the step's S3 keys cannot replace an artifact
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
		if o.State == ci.AttemptSucceeded && required {
			o.State, o.Reason, o.Message = ci.AttemptFailed, fileErrorReason(err, ci.ReasonArtifactUpload), err.Error()
			e.Outcome = &o
		}
	}
	return nil
}

// whenMatches reports whether an artifact's "when" condition holds for the step's result.
func whenMatches(when string, passed bool) bool {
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
		Usage: logpath.NewUsageStatus(e.Usage), Caches: e.CacheResults, Images: e.Images,
		Log: logpath.NewLogStatus(e.Manifest), Outputs: map[string]string{}, Artifacts: []logpath.ArtifactStatus{},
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

// finalize sends the final report of a shipped attempt, then deletes its workspace, its directory and, last,
// its journal entry.
func (w *worker) finalize(ctx context.Context) error {
	o := *w.entry.Outcome
	if !o.Dropped && o.State != ci.AttemptRejected {
		if err := w.report(ctx, wire.PhaseFinal, o); err != nil {
			return err
		}
	}
	w.startCleanup(o) // needed again after a restart, because New has adopted the caches
	select {
	case <-w.cleanedUp:
	case <-ctx.Done():
		return ctx.Err()
	}
	if err := w.tasks.Stop(); err != nil {
		w.logger.Error("an attempt's task failed", "error", err)
	}
	w.closeLog()
	b := newBackoff()
	for n := 1; ; n++ {
		err := errors.Join(w.sup.deps.Workspaces.Release(w.id), w.sup.deps.RemoveAll(w.dir()))
		if err == nil {
			break
		}
		if n == 3 {
			// The sweeps delete the directory later, so the attempt can finish.
			w.logger.Warn("cannot delete an attempt's files", "error", err)
			break
		}
		if !retry.Pause(ctx, b.Next()) {
			return fmt.Errorf("cannot clean up attempt %s: %w", w.id, context.Cause(ctx))
		}
	}
	attrs := []any{"outcome", o.State, "reason", o.Reason}
	if w.entry.StartedFor > 0 && w.entry.BootID == w.sup.deps.BootID {
		attrs = append(attrs, "took", (w.sup.deps.Boottime() - w.entry.StartedFor).Round(time.Millisecond))
	}
	w.logger.Info("attempt finished", attrs...)
	failpoint.Hit("before journal removed")
	err := w.sup.journal.Remove(w.id)
	failpoint.Hit("after journal removed")
	return err
}

package supervisor

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/wire"
)

// cacheResults returns the part of a report that describes the caches.
func (w *worker) cacheResults() []ci.CacheResult {
	left := w.left.Load()
	if left == nil {
		return w.entry.CacheResults
	}
	return *left
}

func (w *worker) say(line string) { w.log.Say("%s", line) }

// endingOf decides how far the files in an attempt's caches can be trusted.
func endingOf(e *Entry, o *Outcome) caches.Ending {
	stopped := e.Verdict != nil && o.Reason != ci.ReasonReportedFailure
	starved := o.Reason == ci.ReasonOOM || o.Reason == ci.ReasonDiskFull || o.Reason == ci.ReasonQuota
	switch {
	case shouldKeepCaches(&e.Assignment.Step, o):
		return caches.Passed
	case e.StartedAt.IsZero() && len(e.Assignment.Step.Inputs) == 0:
		return caches.NotStarted
	case o.State == ci.AttemptFailed && o.Exited && !stopped && !starved:
		return caches.Failed
	default:
		return caches.Killed
	}
}

// shouldKeepCaches reports whether the contents of the step's caches are fit for other runs.
func shouldKeepCaches(s *ci.Step, o *Outcome) bool {
	return o.State == ci.AttemptSucceeded || isSoftFailure(s, o)
}

const (
	// removalWait is how long a commit waits for the removal of the step's containers, which may still be writing.
	removalWait = 2 * time.Second
	// minCommitTime is granted even to a step that has ended just before its timeout.
	minCommitTime = 15 * time.Second
	// maxCommitTime bounds how long the report of an outcome waits for its caches. It allows for the largest cache.
	maxCommitTime = 30 * time.Minute
)

// timeForCaches returns how long the outcome can be withheld. The coordinator gives up on an attempt that has
// none after its timeout.
func (w *worker) timeForCaches(e *Entry) time.Duration {
	timeout := e.Assignment.Step.Timeout
	if timeout <= 0 {
		return maxCommitTime
	}
	return min(maxCommitTime, timeout-(w.sup.deps.Boottime()-e.StartedFor))
}

// commitCaches stores what the step has left. It precedes the report of the outcome, which names the versions.
func (w *worker) commitCaches(ctx context.Context, e *Entry, o *Outcome) {
	if len(e.Assignment.Step.AllCaches()) == 0 {
		return
	}
	if e.Stage == StageShipped { // an earlier process has committed them
		w.sup.deps.Caches.Commit(ctx, w.id, endingOf(e, o), func(string) {})
		return
	}
	removed := closedWithin(w.removed, removalWait)
	limited, cancel := context.WithTimeout(ctx, max(w.timeForCaches(e), minCommitTime))
	defer cancel()
	results := w.sup.deps.Caches.Commit(limited, w.id, endingOf(e, o), w.say)
	w.describeCarried(e, results)
	w.left.Store(&results)
	if removed && ctx.Err() == nil { // the next step can then have the same copy
		w.sup.deps.Caches.Unmount(w.id)
	}
}

// savesCaches is false once the attempt has shipped, because its log is complete by then.
func savesCaches(e *Entry, o *Outcome) bool {
	return !o.Dropped && e.Stage != StageShipped && shouldKeepCaches(&e.Assignment.Step, o) &&
		slices.ContainsFunc(e.Caches, func(c CacheLease) bool { return c.Spec.Remote })
}

// releaseCaches uploads the committed caches of a step whose container is gone, and releases them.
func (w *worker) releaseCaches(ctx context.Context, e *Entry, o *Outcome) {
	w.sup.deps.Caches.Unmount(w.id)
	if savesCaches(e, o) {
		w.sup.deps.Caches.Save(ctx, w.id, w.uploadLog(e))
	}
	close(w.cachesSaved)
	w.sup.deps.Caches.HandOver(ctx, w.id)
	w.sup.deps.Caches.Release(w.id, shouldKeepCaches(&e.Assignment.Step, o))
}

// uploadsAfterLog reports whether the archives are uploaded after the final report, because dependents wait for it.
func uploadsAfterLog(a *wire.Assignment) bool {
	return a.Inheritance != nil && a.Inheritance.Followed && a.Step.DecidesAtFinal()
}

func (w *worker) uploadLog(e *Entry) func(string) {
	if uploadsAfterLog(&e.Assignment) {
		return func(line string) { w.logger.Info("cache upload", "line", line) }
	}
	return w.say
}

// awaitSavedCaches keeps the log open for the result of the uploads.
func (w *worker) awaitSavedCaches(ctx context.Context) {
	if savesCaches(&w.entry, w.entry.Outcome) && !uploadsAfterLog(&w.entry.Assignment) {
		_ = awaitClosed(ctx, w.cachesSaved) // the caller checks ctx
	}
}

func awaitClosed(ctx context.Context, done <-chan struct{}) error {
	select {
	case <-done:
	case <-ctx.Done():
	}
	return ctx.Err()
}

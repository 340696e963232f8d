package supervisor

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// RemoteCaches are Caches that can keep a copy in the bucket.
type RemoteCaches interface {
	// Save uploads the attempt's remote caches and reports failures to say.
	Save(ctx context.Context, attempt ci.AttemptID, logLine func(string))
}

// EarlyCaches are Caches that can offer an attempt's caches to later steps before Release.
type EarlyCaches interface {
	// MarkPassed lets restore prefixes match the attempt's caches.
	MarkPassed(attempt ci.AttemptID)
}

// interruptibleCaches are Caches that can keep the writes of a failed step from other hosts.
type interruptibleCaches interface {
	MarkInterrupted(attempt ci.AttemptID)
}

// postponingCaches are Caches that know, until Release, which changes of an attempt are not in the bucket.
type postponingCaches interface {
	Unsaved(attempt ci.AttemptID) []string
}

// unsavedCaches returns Report.UnsavedCaches. It includes an upload that is still running.
func (w *worker) unsavedCaches() []string {
	caches, ok := w.sup.deps.Caches.(postponingCaches)
	if !ok || w.entry.Stage == StageShipped {
		return w.entry.UnsavedCaches
	}
	current := caches.Unsaved(w.id)
	final := w.unsaved.Load() // after current, because it is stored before the caches are released
	if final != nil {
		return *final
	}
	return current
}

// offerCaches precedes the report of an outcome, because the next step may start while this
// one's container is still being removed.
func (w *worker) offerCaches(o *Outcome) {
	if caches, ok := w.sup.deps.Caches.(EarlyCaches); ok && shouldKeepCaches(&w.entry.Assignment.Step, o) {
		caches.MarkPassed(w.id)
	}
	mayHaveWritten := !w.entry.StartedAt.IsZero() || len(w.restored) > 0
	caches, ok := w.sup.deps.Caches.(interruptibleCaches)
	if ok && mayHaveWritten && !shouldKeepCaches(&w.entry.Assignment.Step, o) {
		caches.MarkInterrupted(w.id)
	}
}

// shouldKeepCaches reports whether the contents of the step's caches are fit for reuse.
func shouldKeepCaches(s *ci.Step, o *Outcome) bool {
	return o.State == ci.AttemptSucceeded || isSoftFailure(s, o)
}

// savesCaches is false once the attempt has shipped, because its log is complete by then.
func savesCaches(e *Entry, o *Outcome) bool {
	return !o.Dropped && e.Stage != StageShipped && shouldKeepCaches(&e.Assignment.Step, o) &&
		slices.ContainsFunc(e.Caches, func(c CacheLease) bool { return c.Spec.Remote })
}

// releaseCaches saves the remote caches of a step whose container is gone, and releases all.
func (w *worker) releaseCaches(ctx context.Context, e *Entry, o *Outcome) {
	caches := w.sup.deps.Caches
	if remote, ok := caches.(RemoteCaches); ok && savesCaches(e, o) {
		remote.Save(ctx, w.id, func(line string) { w.log.Say("%s", line) })
	}
	postponing, ok := caches.(postponingCaches)
	if ok {
		unsaved := postponing.Unsaved(w.id)
		w.unsaved.Store(&unsaved)
	}
	caches.Release(w.id, shouldKeepCaches(&e.Assignment.Step, o))
}

// awaitSavedCaches keeps the log open for the result of releaseCaches. The attempt stays open
// too, so an agent that exits after its last step finishes the upload first.
func (w *worker) awaitSavedCaches(ctx context.Context) {
	if !savesCaches(&w.entry, w.entry.Outcome) {
		return
	}
	select {
	case <-w.cleanedUp:
	case <-ctx.Done():
	}
}

// remoteCacheWait bounds how long the report of an outcome waits for the upload of remote caches.
// It allows for the largest cache. An upload that makes no progress fails much sooner.
const remoteCacheWait = 30 * time.Minute

// holdOutcomeForCaches delays dependent steps until another host can restore the step's caches. The
// coordinator gives up on an attempt that has no outcome after its timeout or a cancel, so both end the wait.
func (w *worker) holdOutcomeForCaches(wantCtx context.Context) {
	step := &w.entry.Assignment.Step
	if step.OnDisconnect == ci.DisconnectStop { // losing the host meanwhile would lose the outcome of a deployment
		return
	}
	limit := remoteCacheWait
	if step.Timeout > 0 {
		elapsed := w.sup.deps.Boottime() - w.entry.StartedFor
		limit = min(limit, step.Timeout-elapsed)
	}
	ctx, cancel := context.WithTimeout(wantCtx, limit)
	defer cancel()
	w.awaitSavedCaches(ctx)
	timedOut := ctx.Err() != nil && wantCtx.Err() == nil
	if timedOut && savesCaches(&w.entry, w.entry.Outcome) {
		w.log.Say("warning: the caches are still uploading, so dependent steps on other hosts may get older copies")
	}
}

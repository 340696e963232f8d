package supervisor

import (
	"context"
	"errors"
	"time"
)

const (
	// minUploadOutage is how long all uploads must have been failing before an attempt past its deadline
	// gives up. An upload to a bucket that has recovered, or is only slow, continues.
	minUploadOutage = 5 * time.Minute
	// overduePoll is how often an attempt past its deadline checks for such an outage.
	overduePoll = time.Minute
)

// errOverdue is the cancellation cause of an upload that missed its deadline.
var errOverdue = errors.New("the upload did not finish within the agent's upload_deadline; check that the bucket is reachable and has free space")

// uploadContext returns a context that is canceled with errOverdue when the attempt must abandon its upload.
// The deadline counts from the end of the step, across agent restarts, or from the host's boot if the step
// ended before it. While the bucket accepts other uploads, the attempt continues up to twice the deadline.
// That bound is needed because the bucket may reject only this attempt's objects.
func (w *worker) uploadContext(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := w.sup.deps.UploadDeadline
	if limit <= 0 {
		return context.WithCancel(ctx)
	}
	since := w.sup.deps.Boottime()
	if w.entry.BootID == w.sup.deps.BootID {
		since -= w.entry.EndedFor
	}
	minOutage := min(minUploadOutage, limit)
	uploadCtx, cancel := context.WithCancelCause(ctx)
	w.tasks.Go("upload deadline", func(ctx context.Context) {
		hardDeadline := time.Now().Add(max(2*limit-since, minOutage))
		timer := time.NewTimer(max(limit-since, 0))
		defer timer.Stop()
		for {
			select {
			case <-uploadCtx.Done():
				return
			case <-ctx.Done():
				return
			case now := <-timer.C:
				if w.sup.deps.Refused() >= minOutage || !now.Before(hardDeadline) {
					cancel(errOverdue)
					return
				}
				timer.Reset(min(overduePoll, limit))
			}
		}
	})
	return uploadCtx, func() { cancel(nil) }
}

// overdue reports whether a context from uploadContext has missed its deadline.
func overdue(ctx context.Context) bool { return errors.Is(context.Cause(ctx), errOverdue) }

// abandonUpload finishes the log with the chunks that were uploaded. No status.json is written, because that
// file marks a complete upload.
func (w *worker) abandonUpload(ctx context.Context, e *Entry, cause error) {
	e.Manifest, _ = w.log.Finish(ctx) // cause already describes the failure
	w.logger.Warn("an attempt's log and artifacts are not fully uploaded; abandoning the rest",
		"upload_deadline", w.sup.deps.UploadDeadline, "log_truncated", e.Manifest.Truncated, "artifacts", len(e.Artifacts), "error", cause)
}

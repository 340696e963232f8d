package supervisor

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/internal/base/retry"
)

// slowBucket is how long a workspace waits for the bucket: most uploads are over by then,
// and cost no further line of the journal.
const slowBucket = 10 * time.Second

// vacate gives the workspace back before the upload is over, where that takes long: others
// wait for its room and its path. kept gives the entry once its artifacts are up. The
// journal has it first, since whoever finds the workspace there takes what lies in it for
// the attempt's. It returns the entry as it is in the journal then, or nil.
func (w *worker) vacate(uploading context.Context, kept <-chan Entry) *Entry {
	if w.entry.Workspace.Dir == "" || !retry.Pause(uploading, slowBucket) {
		return nil
	}
	var left Entry
	select {
	case left = <-kept:
	case <-uploading.Done():
		return nil
	}
	select {
	case <-w.cleared:
	case <-uploading.Done():
		return nil
	}
	left.giveBack()
	if err := w.sup.journal.Put(&left); err != nil {
		w.rlog.Warn("a workspace is kept until the upload finishes", "error", err)
		return nil
	}
	w.tasks.Go("vacate", func(context.Context) { // no report waits for it
		if err := w.sup.deps.Workspaces.Release(w.id); err != nil {
			w.rlog.Warn("cannot delete a workspace now; it is swept", "error", err)
		}
	})
	return &left
}

// giveBack notes that the attempt holds nothing on the host that others may have.
func (e *Entry) giveBack() { e.Workspace, e.Caches = Workspace{}, nil }

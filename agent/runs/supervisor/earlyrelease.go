package supervisor

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

// earlyReleaseDelay is how long an upload runs before the workspace is released early. Most uploads finish
// sooner, and need no extra journal write.
const earlyReleaseDelay = 10 * time.Second

// releaseWorkspaceEarly releases the workspace during a slow upload, because other attempts need its disk
// space and its path. It waits until the artifacts are uploaded and the container is removed. It journals the
// release first; otherwise a restarted agent could upload another attempt's files from that path. It returns
// the journaled entry, or nil if it kept the workspace.
func (w *worker) releaseWorkspaceEarly(uploading context.Context, artifactsDone <-chan Entry) *Entry {
	if w.entry.Workspace.Dir == "" || !retry.Pause(uploading, earlyReleaseDelay) {
		return nil
	}
	var entry Entry
	select {
	case entry = <-artifactsDone:
	case <-uploading.Done():
		return nil
	}
	select {
	case <-w.cleanedUp:
	case <-uploading.Done():
		return nil
	}
	entry.markReleased()
	if err := w.sup.journal.Put(&entry); err != nil {
		w.logger.Warn("a workspace is kept until the upload finishes", "error", err)
		return nil
	}
	w.tasks.Go("vacate", func(context.Context) { // no report waits for it
		if err := w.sup.deps.Workspaces.Release(w.id); err != nil {
			w.logger.Warn("cannot delete a workspace now; the periodic cleanup will retry", "error", err)
		}
	})
	return &entry
}

// markReleased records that the attempt no longer holds a workspace or caches.
func (e *Entry) markReleased() {
	e.Workspace = Workspace{}
	e.Caches = nil
	e.Carried = nil
}

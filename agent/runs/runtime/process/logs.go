package process

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/spool"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// pollInterval is the delay between checks for the log file, or for killed processes.
	pollInterval = 4 * time.Millisecond
	// idlePollInterval is how often an idle log is polled in addition to inotify.
	idlePollInterval = 5 * time.Second
)

// Logs streams the records after since from the init's spool to sink, until the init has exited.
func (r *Runtime) Logs(ctx context.Context, h runtime.Handle, since runtime.Cursor, sink runtime.Sink) error {
	dir, err := r.dirOf(h)
	if err != nil {
		return err
	}
	off, err := spool.Offset(since)
	if err != nil {
		return fmt.Errorf("cannot read the log of attempt %s: %w", h.Attempt, err)
	}
	w, err := stepinit.OpenWatch(dir)
	if missing(err) {
		return ci.Errorf(ci.NotFound, "cannot read the log of attempt %s: it was removed", h.Attempt)
	}
	if err != nil {
		return err
	}
	defer w.Close()
	log, f, err := awaitLog(ctx, dir, off, w)
	if err != nil || f == nil {
		return err
	}
	defer f.Close()
	wait := w.Gone
	if changes, err := r.watches.Changes(w, dir); err != nil {
		r.cfg.Log.Debug("cannot watch a step's log; polling it instead", "attempt", h.Attempt, "error", err)
	} else {
		defer changes.Close()
		wait = func(ctx context.Context, _ time.Duration) (bool, error) { return changes.Wait(ctx, idlePollInterval) }
	}
	torn, err := spool.Follow(ctx, dir, log, sink, wait)
	if torn {
		r.cfg.Log.Warn("the last record of a log is incomplete: its init was killed", "attempt", h.Attempt)
	}
	return err
}

// awaitLog waits for the log file and opens it. All results are nil if the step ended without one.
func awaitLog(ctx context.Context, dir string, off int64, w *stepinit.Watch) (*stepinit.Reader, *os.File, error) {
	for {
		claimed, err := stepinit.Claimed(dir)
		if err != nil {
			return nil, nil, err
		}
		// Check before opening, or a step that finishes in between would appear to have no log.
		gone, err := w.Gone(ctx, 0)
		if err != nil {
			return nil, nil, err
		}
		log, f, err := stepinit.OpenLog(dir, off)
		if err == nil || !missing(err) {
			return log, f, err
		}
		if claimed && gone || !exists(dir) {
			return nil, nil, nil
		}
		if err := retry.Sleep(ctx, pollInterval); err != nil {
			return nil, nil, err
		}
	}
}

package docker

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/spool"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// spoolPollInterval is how often an idle spool is polled despite inotify, which misses writes
	// from an engine in a virtual machine.
	spoolPollInterval = time.Second
	// The log reader inspects the container at intervals in this range, in case no Wait call is
	// watching for the exit.
	minInspectInterval, maxInspectInterval = time.Second, 30 * time.Second
)

// logSource says whether the init or the engine stores a container's output.
type logSource int32

const (
	sourceUnknown logSource = iota
	sourceEngine
	sourceInit
)

// logSourceOf derives the source from a container's command line.
func logSourceOf(argv []string) logSource {
	if len(argv) > 0 && argv[0] == initTarget && stepinit.KeepsLog(argv[1:]) {
		return sourceInit
	}
	return sourceEngine
}

// canSpool reports whether the init can store output in dir. Pages of an in-memory file system
// would count against the step's memory limit and could not be reclaimed.
func canSpool(dir string) bool {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return err == nil && st.Type != unix.TMPFS_MAGIC && st.Type != unix.RAMFS_MAGIC
}

// Logs streams the records after since to sink until the step has exited. It reads the init's
// spool, or the engine's log if the container has no spool.
func (r *Runtime) Logs(ctx context.Context, h runtime.Handle, since runtime.Cursor, sink runtime.Sink) error {
	id, err := containerRef(h)
	if err != nil {
		return err
	}
	source, exited, err := r.findLogSource(ctx, h, id, since)
	if err != nil {
		return fmt.Errorf("cannot read the log of attempt %s: %w", h.Attempt, err)
	}
	if source == sourceEngine {
		return r.engineLog(ctx, h, id, since, sink)
	}
	if err := r.followSpool(ctx, h, id, since, exited, sink); err != nil {
		return fmt.Errorf("cannot read the log of attempt %s: %w", h.Attempt, err)
	}
	return nil
}

// findLogSource returns the source of a log, and whether the container is known to have exited. It
// inspects only containers that this process did not start.
func (r *Runtime) findLogSource(ctx context.Context, h runtime.Handle, id string, since runtime.Cursor) (source logSource, exited bool, err error) {
	m := r.stateOf(h.Attempt)
	if source := logSource(m.logSource.Load()); source != sourceUnknown && m.started.Load() {
		return source, false, nil
	}
	c, err := r.inspectWithRetry(ctx, id)
	switch {
	case err == nil:
		source := logSourceOf(append([]string{c.Path}, c.Args...))
		m.logSource.Store(int32(source))
		return source, hasExited(c), nil
	case errdefs.IsNotFound(err):
		// The init's spool exists until Remove. The cursor's format also identifies the source.
		_, offsetErr := spool.Offset(since)
		if _, err := os.Lstat(stepinit.LogPath(h.Record)); err != nil || offsetErr != nil {
			return sourceEngine, true, nil //nolint:nilerr // these errors only mean that the source is not a spool
		}
		return sourceInit, true, nil
	default:
		return 0, false, err
	}
}

// followSpool streams the log that the container's init writes.
func (r *Runtime) followSpool(ctx context.Context, h runtime.Handle, id string, since runtime.Cursor, exited bool, sink runtime.Sink) error {
	off, err := spool.Offset(since)
	if err != nil {
		return err
	}
	m := r.stateOf(h.Attempt)
	log, f, err := stepinit.OpenLog(h.Record, off)
	if errors.Is(err, fs.ErrNotExist) && m.stopping.Load() {
		return nil // removed
	}
	if err != nil {
		r.cfg.Log.Warn("the log of a step cannot be opened", "attempt", h.Attempt, "err", err)
		return sink.Write(spool.Gap(off, "the log of this step is gone, and further output is lost: a process in its container deleted or replaced the log file"))
	}
	defer f.Close()
	end := &exitWatcher{r: r, dir: h.Record, id: id, memo: m, exited: exited, lastInspected: time.Now()}
	if end.changes, err = r.watches.Changes(nil, h.Record); err != nil {
		r.cfg.Log.Debug("cannot watch a step's log; polling it instead", "attempt", h.Attempt, "err", err)
	} else {
		defer end.changes.Close()
	}
	torn, err := spool.Follow(ctx, h.Record, log, sink, end.wait)
	if torn {
		r.cfg.Log.Info("the last record of a log is incomplete: its container was killed", "attempt", h.Attempt)
	}
	return err
}

// exitWatcher detects that a spool is complete: the exit record exists, which the init writes last,
// or the engine reports that the container has exited.
type exitWatcher struct {
	r             *Runtime
	dir, id       string
	changes       *stepinit.Changes // nil if inotify is unavailable
	memo          *attemptState
	exited        bool // the container had exited before the log was opened
	inspections   int
	lastInspected time.Time
}

func (e *exitWatcher) wait(ctx context.Context, maxWait time.Duration) (bool, error) {
	if e.exited {
		return true, nil
	}
	if stepinit.Ended(e.dir) {
		e.memo.markRecorded()
		return true, nil
	}
	if e.memo.ended.Err() != nil { // Wait has seen the exit, or Remove has run
		return true, nil
	}
	if err := e.sleep(ctx, maxWait); err != nil {
		return false, err
	}
	interval := retry.Backoff{Initial: minInspectInterval, Max: maxInspectInterval}.Delay(e.inspections)
	if time.Since(e.lastInspected) < interval {
		return false, nil
	}
	c, err := e.r.api().ContainerInspect(ctx, e.id)
	e.lastInspected = time.Now()
	e.inspections++
	// If the engine is unavailable, a later call retries.
	return errdefs.IsNotFound(err) || err == nil && hasExited(c), nil
}

// sleep waits for a change in the directory, the container's exit or the next poll.
func (e *exitWatcher) sleep(ctx context.Context, maxWait time.Duration) error {
	within, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.memo.ended, cancel)()
	if e.changes == nil {
		t := time.NewTimer(maxWait)
		defer t.Stop()
		select {
		case <-within.Done():
		case <-t.C:
		}
	} else if _, err := e.changes.Wait(within, spoolPollInterval); err != nil && within.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}

// hasExited reports whether a container has exited or failed to execute its command, and so writes
// no more output.
func hasExited(c container.InspectResponse) bool {
	if c.State == nil || c.State.Status == container.StateCreated {
		return unstartable(c)
	}
	return !c.State.Running
}

// dropSpool deletes the init's log. A reader that has it open can finish.
func dropSpool(h runtime.Handle) error {
	if h.Record == "" {
		return nil // any spool is deleted with the attempt's directory
	}
	return os.RemoveAll(stepinit.LogPath(h.Record))
}

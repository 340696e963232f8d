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

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/runtime/spool"
	"github.com/slipway-ci/slipway/agent/stepinit"
	"github.com/slipway-ci/slipway/internal/base/retry"
)

const (
	// idle is how often a quiet spool is looked at though the kernel tells of writes:
	// that of an engine in a virtual machine does not.
	idle = time.Second
	// Whether a container still runs the engine is asked this often, in case that
	// nobody else waits for its end.
	askMin, askMax = time.Second, 30 * time.Second
)

// keeper is who keeps the output of a container.
type keeper int32

const (
	keeperUnknown keeper = iota
	keeperEngine
	keeperInit
)

// keeperOf tells it by the container's command line.
func keeperOf(argv []string) keeper {
	if len(argv) > 0 && argv[0] == initTarget && stepinit.KeepsLog(argv[1:]) {
		return keeperInit
	}
	return keeperEngine
}

// canKeep tells whether an init can keep the output in dir. The pages of a file in
// memory would count against the step's limit, and nothing could take them away.
func canKeep(dir string) bool {
	var st unix.Statfs_t
	err := unix.Statfs(dir, &st)
	return err == nil && st.Type != unix.TMPFS_MAGIC && st.Type != unix.RAMFS_MAGIC
}

// Logs reads what the container's init keeps of its output, or what the engine does
// where there is no such init.
func (r *Runtime) Logs(ctx context.Context, h runtime.Handle, since runtime.Cursor, sink runtime.Sink) error {
	id, err := ref(h)
	if err != nil {
		return err
	}
	by, over, err := r.keeper(ctx, h, id, since)
	if err != nil {
		return fmt.Errorf("cannot read the log of attempt %s: %w", h.Attempt, err)
	}
	if by == keeperEngine {
		return r.engineLog(ctx, h, id, since, sink)
	}
	if err := r.spooled(ctx, h, id, since, over, sink); err != nil {
		return fmt.Errorf("cannot read the log of attempt %s: %w", h.Attempt, err)
	}
	return nil
}

// keeper finds out who keeps a log, and whether nothing more will come. The engine
// is asked only for what this process has not started itself.
func (r *Runtime) keeper(ctx context.Context, h runtime.Handle, id string, since runtime.Cursor) (by keeper, over bool, err error) {
	m := r.memo(h.Attempt)
	if by := keeper(m.keeper.Load()); by != keeperUnknown && m.started.Load() {
		return by, false, nil
	}
	c, err := r.look(ctx, id)
	switch {
	case err == nil:
		by := keeperOf(append([]string{c.Path}, c.Args...))
		m.keeper.Store(int32(by))
		return by, ended(c), nil
	case errdefs.IsNotFound(err):
		// What its init has kept is there until Remove; a cursor tells the keeper, too.
		_, noOffset := spool.Offset(since)
		if _, err := os.Lstat(stepinit.LogPath(h.Record)); err != nil || noOffset != nil {
			return keeperEngine, true, nil //nolint:nilerr // that is all there is to know
		}
		return keeperInit, true, nil
	default:
		return 0, false, err
	}
}

// spooled reads the log that the container's init keeps.
func (r *Runtime) spooled(ctx context.Context, h runtime.Handle, id string, since runtime.Cursor, over bool, sink runtime.Sink) error {
	off, err := spool.Offset(since)
	if err != nil {
		return err
	}
	m := r.memo(h.Attempt)
	log, f, err := stepinit.OpenLog(h.Record, off)
	if errors.Is(err, fs.ErrNotExist) && m.stopping.Load() {
		return nil // removed
	}
	if err != nil {
		r.cfg.Log.Warn("the log of a step cannot be opened", "attempt", h.Attempt, "err", err)
		return sink.Write(spool.Gap(off, "the log of this step is gone, and further output is lost: a process in its container deleted or replaced the log file"))
	}
	defer f.Close()
	end := &ending{r: r, dir: h.Record, id: id, memo: m, over: over, asked: time.Now()}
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

// ending sees when nobody writes to a spool any more: there is a record of the exit,
// which an init writes last, or the engine says that the container has ended.
type ending struct {
	r       *Runtime
	dir, id string
	changes *stepinit.Changes // nil where the kernel does not tell
	memo    *memo
	over    bool // it was so before the log was opened
	asks    int
	asked   time.Time
}

func (e *ending) wait(ctx context.Context, most time.Duration) (bool, error) {
	if e.over {
		return true, nil
	}
	if stepinit.Ended(e.dir) {
		e.memo.record()
		return true, nil
	}
	if e.memo.ended.Err() != nil { // Wait has seen the end, or Remove made it
		return true, nil
	}
	if err := e.sleep(ctx, most); err != nil {
		return false, err
	}
	interval := retry.Backoff{Initial: askMin, Max: askMax}.Delay(e.asks)
	if time.Since(e.asked) < interval {
		return false, nil
	}
	c, err := e.r.api().ContainerInspect(ctx, e.id)
	e.asked = time.Now()
	e.asks++
	// An engine that is away is asked again.
	return errdefs.IsNotFound(err) || err == nil && ended(c), nil
}

// sleep waits for news, or for the end of the container.
func (e *ending) sleep(ctx context.Context, most time.Duration) error {
	within, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(e.memo.ended, cancel)()
	if e.changes == nil {
		t := time.NewTimer(most)
		defer t.Stop()
		select {
		case <-within.Done():
		case <-t.C:
		}
	} else if _, err := e.changes.Wait(within, idle); err != nil && within.Err() == nil {
		return err
	}
	return context.Cause(ctx)
}

// ended tells whether a container will write no more.
func ended(c container.InspectResponse) bool {
	if c.State == nil || c.State.Status == container.StateCreated {
		return unstartable(c)
	}
	return !c.State.Running
}

// dropSpool deletes the log that an init has kept; a reader that has it open reads on.
func dropSpool(h runtime.Handle) error {
	if h.Record == "" {
		return nil // it goes with the attempt's folder
	}
	return os.RemoveAll(stepinit.LogPath(h.Record))
}

package instance

import (
	"context"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/containerd/errdefs"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/data/pauseguard"
	"github.com/slipway-ci/slipway/shared/data/volumesync"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// pauseLimit bounds the pause of an instance for a backup.
	pauseLimit = 5 * time.Second
	// catchUpBytes is the size of changed files above which another pass precedes the pause.
	catchUpBytes = 256 << 20
)

// readFiles writes the volume's files as they were at one moment, or warns.
func (t *transfer) readFiles(ctx context.Context, w io.Writer) error {
	return t.withVolumeTool(ctx, func(tool *volumesync.Client) error {
		var diff volumesync.Reply
		for range 2 {
			_, err := tool.Call(volumesync.Request{Op: volumesync.Send, SkipBusy: true}, nil, w)
			if err != nil {
				return fmt.Errorf("cannot read the volume's files: %w", err)
			}
			diff, err = tool.Call(volumesync.Request{Op: volumesync.Compare}, nil, nil)
			if err != nil {
				return err
			}
			if !diff.Changed && !diff.Unsettled {
				return volumesync.End(w)
			}
			t.note(func(s *service.TransferStatus) { s.Amended = true })
			if diff.Bytes < catchUpBytes {
				break
			}
		}
		if err := t.capture(ctx, tool, w); err != nil {
			return fmt.Errorf("cannot read the volume's files: %w", err)
		}
		return volumesync.End(w)
	})
}

// capture reads the remaining changes while the instance is paused.
func (t *transfer) capture(ctx context.Context, tool *volumesync.Client, w io.Writer) error {
	began := time.Now()
	resume, obstacle := t.m.pauseUser(ctx, t.job.Volume.ID)
	limit := time.AfterFunc(pauseLimit, resume)
	_, err := tool.Call(volumesync.Request{Op: volumesync.Capture}, nil, w)
	inTime := limit.Stop() && time.Since(began) < pauseguard.Limit
	if !inTime && obstacle == "" {
		obstacle = fmt.Sprintf("they were too large to copy in a pause of %s", pauseLimit)
	}
	resume()
	if err != nil {
		return err
	}
	if obstacle != "" {
		diff, err := tool.Call(volumesync.Request{Op: volumesync.Compare}, nil, nil)
		if err != nil {
			return err
		}
		if diff.Changed {
			t.warn("the backup may be inconsistent: files changed while they were read, and " + obstacle + "; give it a dump command")
		}
	}
	_, err = tool.Call(volumesync.Request{Op: volumesync.Flush}, nil, w)
	return err
}

// pauseUser pauses the container that uses a volume, or says why it has not. resume may be called repeatedly.
func (m *Manager) pauseUser(ctx context.Context, volumeID string) (resume func(), obstacle string) {
	for _, w := range m.all() {
		a := w.snapshot().Assignment
		if !slices.ContainsFunc(a.Volumes, func(v service.VolumeMount) bool { return v.ID == volumeID }) {
			continue
		}
		w.pausing.Lock()
		dismiss, err := m.guardPause(w.id)
		if err != nil {
			w.pausing.Unlock()
			return func() {}, "the instance could not be paused safely: " + err.Error()
		}
		release := w.holdTraffic(ctx)
		err = m.engine.pause(ctx, w.id)
		if errdefs.IsNotFound(err) || errdefs.IsConflict(err) { // it is not running
			release()
			dismiss()
			w.pausing.Unlock()
			continue
		}
		if err != nil {
			obstacle = "the instance could not be paused: " + err.Error()
		}
		return sync.OnceFunc(func() {
			defer w.pausing.Unlock()
			m.engine.unpause(ctx, w.id)
			release()
			dismiss()
		}), obstacle
	}
	return func() {}, "the instance was starting"
}

// holdTraffic has the proxy hold the instance's new requests and connections until release is called.
func (w *worker) holdTraffic(ctx context.Context) (release func()) {
	set := func(paused bool) {
		w.mu.Lock()
		w.paused = paused
		w.mu.Unlock()
		signal(w.m.router.dirty)
	}
	set(true)
	if err := w.m.router.publish(ctx); err != nil {
		w.log.Warn("the proxy may not hold requests during the pause for a backup", "error", err)
	}
	return func() { set(false) }
}

func (m *Manager) guardPause(id service.InstanceID) (dismiss func(), err error) {
	if m.cfg.GuardPause == nil {
		return func() {}, nil
	}
	return m.cfg.GuardPause(m.engine.api.DaemonHost(), containerName(id))
}

// pause first lets the commands start that are entering the container. One that is frozen halfway blocks unpause.
func (e *engine) pause(ctx context.Context, id service.InstanceID) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	began := time.Now()
	starting := func(exec string) bool {
		p, err := e.api.ContainerExecInspect(ctx, exec)
		return err == nil && p.Pid == 0 && (p.Running || time.Since(began) < time.Second) // or it was abandoned
	}
	for {
		c, err := e.api.ContainerInspect(ctx, containerName(id))
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(c.ExecIDs, starting) {
			return e.api.ContainerPause(ctx, c.ID)
		}
		retry.Pause(ctx, 20*time.Millisecond)
	}
}

// unpause retries until the container is not paused.
func (e *engine) unpause(ctx context.Context, id service.InstanceID) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	for e.api.ContainerUnpause(ctx, containerName(id)) != nil {
		c, err := e.api.ContainerInspect(ctx, containerName(id))
		resumed := errdefs.IsNotFound(err) || (err == nil && !c.State.Paused)
		if resumed || !retry.Pause(ctx, retryInterval) {
			return
		}
	}
}

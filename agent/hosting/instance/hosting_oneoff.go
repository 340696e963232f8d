package instance

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/slipway-ci/slipway/agent/runs/relay"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// A one-off command is the main process of its container, and lives as long as its client:
//
//	worker   creates the container, reports it as prepared, and waits
//	console  attaches a session to it, so that no output is lost
//	worker   starts it, and stops it when that session ends

// attachWait is how long a one-off container waits for its client.
const attachWait = time.Minute

var errClientGone = errors.New("the client disconnected")

// clientLink connects the worker of a one-off command to its session.
type clientLink struct {
	once    sync.Once
	arrived chan struct{} // closed when session is set
	session *relay.Session
	size    *service.TerminalSize
}

func isOneOff(a *service.Assignment) bool { return a.Process == service.OneOff }

// configureOneOff gives a container an input. It keeps no log: like that of exec, its output
// can be data that the readers of logs may not see.
func configureOneOff(a *service.Assignment, cfg *container.Config, host *container.HostConfig) {
	cfg.OpenStdin, cfg.StdinOnce, cfg.Tty = true, true, a.Terminal
	cfg.AttachStdin, cfg.AttachStdout, cfg.AttachStderr = true, true, true
	host.LogConfig = container.LogConfig{Type: "none"}
}

// withheldMounts returns an empty, read-only directory for each volume that a one-off command lacks, and for each VOLUME of its image inside one.
func withheldMounts(a *service.Assignment, img *image.InspectResponse) (mounts []mount.Mount) {
	paths := map[string]string{}
	for _, path := range a.WithheldVolumes {
		paths[path] = path
	}
	if img.Config != nil {
		for _, inner := range nestedIn(paths, slices.Collect(maps.Keys(img.Config.Volumes))) {
			paths[inner.path] = inner.path
		}
	}
	for _, path := range slices.Sorted(maps.Keys(paths)) {
		mounts = append(mounts, mount.Mount{Type: mount.TypeTmpfs, Target: path, ReadOnly: true})
	}
	return mounts
}

// awaitClient returns once a session is attached to the created container.
func (w *worker) awaitClient(ctx context.Context) error {
	w.setState(service.StatePrepared, "")
	select {
	case <-w.client.arrived:
		return nil
	case <-time.After(attachWait):
		return errClientGone
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// whileAttached returns a context that ends with errClientGone when the session ends. No session survives a restart of the agent.
func (w *worker) whileAttached(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	var wg sync.WaitGroup
	select {
	case <-w.client.arrived:
		w.m.engine.resizeContainer(ctx, w.id, w.client.size)
		wg.Go(func() {
			select {
			case <-w.client.session.Closed():
				cancel(errClientGone)
			case <-ctx.Done():
			}
		})
	default:
		cancel(errClientGone)
	}
	return ctx, func() { cancel(nil); wg.Wait() }
}

func (e *engine) resizeContainer(ctx context.Context, id service.InstanceID, size *service.TerminalSize) {
	if size != nil && size.Rows > 0 && size.Columns > 0 {
		// It fails only for a container that does not run.
		_ = e.api.ContainerResize(ctx, containerName(id), container.ResizeOptions{Height: uint(size.Rows), Width: uint(size.Columns)})
	}
}

// attach opens the one session of a one-off command.
func (c *console) attach(ctx context.Context, req *service.ConsoleRequest, w *worker) error {
	a := w.snapshot().Assignment
	if !isOneOff(&a) {
		return ci.Errorf(ci.Invalid, "instance %s is not a one-off command", w.id)
	}
	s, fresh, err := c.sessions.Open(req)
	if err != nil || !fresh {
		return err
	}
	err = ci.Errorf(ci.Conflict, "the command has already started")
	w.client.once.Do(func() {
		// The request is repeated if the coordinator goes away.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
		defer cancel()
		p := &process{}
		opts := container.AttachOptions{Stream: true, Stdin: true, Stdout: true, Stderr: true}
		if p.HijackedResponse, err = c.m.engine.api.ContainerAttach(ctx, containerName(w.id), opts); err != nil {
			err = ci.Errorf(ci.Conflict, "cannot attach to the command's container: %w", err)
			return
		}
		s.SetInput(relay.Input{Conn: p.Conn, Resize: func(ctx context.Context, size *service.TerminalSize) {
			c.m.engine.resizeContainer(ctx, w.id, size)
		}})
		if err = s.Run(c.m.tasks, func(ctx context.Context) error { return w.relay(ctx, s, p, a.Terminal) }); err != nil {
			p.Close()
			return
		}
		w.client.session, w.client.size = s, req.Exec.Terminal
		close(w.client.arrived)
	})
	if err != nil {
		s.Close()
	}
	return err
}

// relay queues a one-off command's output, and then its exit code.
func (w *worker) relay(ctx context.Context, s *relay.Session, p *process, terminal bool) error {
	defer p.Close()
	defer context.AfterFunc(ctx, p.Close)()
	// The engine resets the connection if the command leaves input unread, so the worker's status decides.
	if terminal {
		_, _ = io.Copy(s.Output(ctx, false), p.Reader)
	} else {
		_, _ = stdcopy.StdCopy(s.Output(ctx, false), s.Output(ctx, true), p.Reader)
	}
	delays := retry.Backoff{Initial: 5 * time.Millisecond, Max: retryInterval}
	for {
		rec := w.snapshot()
		switch status := rec.Status; {
		case rec.Exited:
			s.Exit(status.ExitCode)
			return nil
		case status.State == service.StateFailed:
			return errors.New(status.Message)
		case status.State == service.StateStopped:
			return errors.New("the command was canceled")
		case !retry.Pause(ctx, delays.Next()):
			return context.Cause(ctx)
		}
	}
}

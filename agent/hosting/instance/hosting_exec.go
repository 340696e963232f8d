package instance

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/slipway-ci/slipway/agent/runs/relay"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// process is a command that runs in a container.
type process struct {
	types.HijackedResponse
	id string
}

func (e *engine) exec(ctx context.Context, id service.InstanceID, opts container.ExecOptions) (*process, error) {
	opts.AttachStdout, opts.AttachStderr = true, true
	created, err := e.api.ContainerExecCreate(ctx, containerName(id), opts)
	if err != nil {
		return nil, err
	}
	conn, err := e.api.ContainerExecAttach(ctx, created.ID, container.ExecAttachOptions{Tty: opts.Tty})
	if err != nil {
		return nil, err
	}
	return &process{HijackedResponse: conn, id: created.ID}, nil
}

// exitCode waits for a process whose output has ended.
func (e *engine) exitCode(ctx context.Context, id string) (int, error) {
	delays := retry.Backoff{Initial: 5 * time.Millisecond, Max: retryInterval}
	for {
		p, err := e.api.ContainerExecInspect(ctx, id)
		if err != nil || !p.Running {
			return p.ExitCode, err
		}
		if !retry.Pause(ctx, delays.Next()) {
			return 0, context.Cause(ctx)
		}
	}
}

func (e *engine) resize(ctx context.Context, id string, size *service.TerminalSize) {
	if size != nil && size.Rows > 0 && size.Columns > 0 {
		// It fails only for a command that has exited or has no terminal.
		_ = e.api.ContainerExecResize(ctx, id, container.ResizeOptions{Height: uint(size.Rows), Width: uint(size.Columns)})
	}
}

// exec starts a command, once per session.
func (c *console) exec(ctx context.Context, req *service.ConsoleRequest) error {
	cmd, e := req.Exec, c.m.engine
	found := c.m.matching(req, string(cmd.Instance))
	if len(found) != 1 || found[0].id != cmd.Instance {
		return ci.FieldErrorf(ci.NotFound, "instance", "instance %s is not on this host", cmd.Instance)
	}
	if cmd.Attach {
		return c.attach(ctx, req, found[0])
	}
	s, fresh, err := c.sessions.Open(req)
	if err != nil || !fresh {
		return err
	}
	opts := container.ExecOptions{Cmd: cmd.Command, AttachStdin: true, Tty: cmd.Terminal != nil, Env: found[0].passwordEnv()}
	if opts.Tty {
		opts.Env = append(opts.Env, "TERM=xterm")
	}
	// The command may start although the coordinator goes away, and the request is then repeated.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	found[0].pausing.RLock()
	p, err := e.exec(ctx, cmd.Instance, opts)
	found[0].pausing.RUnlock()
	if err != nil {
		s.Close()
		if errdefs.IsNotFound(err) || errdefs.IsConflict(err) {
			return ci.FieldErrorf(ci.Conflict, "instance", "instance %s is not running", cmd.Instance)
		}
		return ci.Errorf(ci.Internal, "cannot start the command: %w", err)
	}
	s.SetInput(relay.Input{Conn: p.Conn, Resize: func(ctx context.Context, size *service.TerminalSize) { e.resize(ctx, p.id, size) }})
	e.resize(ctx, p.id, cmd.Terminal)
	err = s.Run(c.m.tasks, func(ctx context.Context) (err error) {
		defer p.Close()
		defer context.AfterFunc(ctx, p.Close)()
		if opts.Tty {
			_, err = io.Copy(s.Output(ctx, false), p.Reader)
		} else {
			_, err = stdcopy.StdCopy(s.Output(ctx, false), s.Output(ctx, true), p.Reader)
		}
		// The engine resets the connection if the command leaves input unread.
		code, exitErr := e.exitCode(ctx, p.id)
		if exitErr != nil {
			return fmt.Errorf("the command's exit code is unknown: %w", errors.Join(err, exitErr))
		}
		s.Exit(code)
		return nil
	})
	if err != nil {
		p.Close()
	}
	return err
}

package instance

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// inputWait bounds how long one request waits for the command to read its input.
const inputWait = 5 * time.Second

// process is a command that runs in a container.
type process struct {
	types.HijackedResponse
	id string
	// container is set instead of id for the main process of a one-off container.
	container service.InstanceID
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
	s, fresh, err := c.open(req)
	if err != nil || !fresh {
		return err
	}
	opts := container.ExecOptions{Cmd: cmd.Command, AttachStdin: true, Tty: cmd.Terminal != nil}
	if opts.Tty {
		opts.Env = []string{"TERM=xterm"}
	}
	// The command may start although the coordinator goes away, and the request is then repeated.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), callTimeout)
	defer cancel()
	found[0].pausing.RLock()
	p, err := e.exec(ctx, cmd.Instance, opts)
	found[0].pausing.RUnlock()
	if err != nil {
		s.close()
		if errdefs.IsNotFound(err) || errdefs.IsConflict(err) {
			return ci.FieldErrorf(ci.Conflict, "instance", "instance %s is not running", cmd.Instance)
		}
		return ci.Errorf(ci.Internal, "cannot start the command: %w", err)
	}
	s.input.process.Store(p)
	e.resize(ctx, p.id, cmd.Terminal)
	err = c.run(s, func(ctx context.Context) (err error) {
		defer p.Close()
		defer context.AfterFunc(ctx, p.Close)()
		output := func(stderr bool) writerFunc {
			return func(data []byte) (int, error) {
				return len(data), s.push(ctx, item{output: service.ExecOutput{Data: bytes.Clone(data), Stderr: stderr}})
			}
		}
		if opts.Tty {
			_, err = io.Copy(output(false), p.Reader)
		} else {
			_, err = stdcopy.StdCopy(output(false), output(true), p.Reader)
		}
		// The engine resets the connection if the command leaves input unread.
		code, exitErr := e.exitCode(ctx, p.id)
		if exitErr != nil {
			return fmt.Errorf("the command's exit code is unknown: %w", errors.Join(err, exitErr))
		}
		s.update(func() { s.exitCode = &code })
		return nil
	})
	if err != nil {
		p.Close()
	}
	return err
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// input is the standard input of a session's command.
type input struct {
	process atomic.Pointer[process]

	mu     sync.Mutex
	offset uint64 // bytes written so far
}

// write passes on the bytes that it has not seen, as far as the command reads them in time.
func (in *input) write(ctx context.Context, e *engine, w *service.ExecInput) (*service.ConsoleResponse, error) {
	p := in.process.Load()
	if p == nil {
		return nil, ci.Errorf(ci.Unavailable, "the command has not started")
	}
	if p.container != "" {
		e.resizeContainer(ctx, p.container, w.Terminal)
	} else {
		e.resize(ctx, p.id, w.Terminal)
	}
	in.mu.Lock()
	defer in.mu.Unlock()
	if w.Offset > in.offset {
		return nil, ci.FieldErrorf(ci.Invalid, "offset", "offset %d is beyond the %d bytes of input so far", w.Offset, in.offset)
	}
	end := w.Offset + uint64(len(w.Data))
	if end > in.offset {
		_ = p.Conn.SetWriteDeadline(time.Now().Add(inputWait)) // the write reports a closed connection
		n, err := p.Conn.Write(w.Data[in.offset-w.Offset:])
		if in.offset += uint64(n); err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
			return nil, ci.Errorf(ci.Conflict, "the command no longer reads its input")
		}
	}
	if w.Close && in.offset == end {
		_ = p.CloseWrite() // the command may have exited
	}
	return &service.ConsoleResponse{Offset: in.offset}, nil
}

// Package remote connects the terminal to a command that runs on an agent.
package remote

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"golang.org/x/term"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	inputChunk = 512 << 10
	// resizeInterval is how often the terminal's size is polled; Windows has no signal for it.
	resizeInterval = 250 * time.Millisecond
	// ReconnectFor is how long an unreachable agent or coordinator is waited for.
	ReconnectFor = time.Minute
)

// Command is a command that runs on an agent.
type Command struct {
	Env *cli.Env
	TTY bool
	// Read and Write add the session's address to a request, and send it.
	Read  func(context.Context, *pb.ReadExecRequest) (*pb.ReadExecResponse, error)
	Write func(context.Context, *pb.WriteExecRequest) (*pb.WriteExecResponse, error)
}

// Interactive reports whether standard input and output are terminals.
func Interactive(env *cli.Env) bool { return IsTerminal(env.In) && IsTerminal(env.Out) }

// IsTerminal reports whether a standard stream is a terminal.
func IsTerminal(stream any) bool {
	_, ok := terminalOf(stream)
	return ok
}

// terminalOf returns a stream's descriptor, or -1, and whether it is a terminal.
func terminalOf(stream any) (fd int, ok bool) {
	f, ok := stream.(*os.File)
	if !ok {
		return -1, false
	}
	return int(f.Fd()), term.IsTerminal(int(f.Fd()))
}

// Size returns the size of the terminal, or nil without one.
func (c *Command) Size() *pb.TerminalSize {
	if !c.TTY {
		return nil
	}
	out, _ := terminalOf(c.Env.Out)
	columns, rows, err := term.GetSize(out)
	if err != nil {
		columns, rows = 80, 24
	}
	return &pb.TerminalSize{Rows: uint32(rows), Columns: uint32(columns)}
}

// Relay passes input and output until the command exits.
func (c *Command) Relay(ctx context.Context) error {
	in, interactive := terminalOf(c.Env.In)
	if c.TTY && interactive {
		state, err := term.MakeRaw(in)
		if err != nil {
			return err
		}
		defer func() { _ = term.Restore(in, state) }()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// A read from standard input cannot be interrupted, so nothing waits for these.
	var background sync.WaitGroup
	background.Go(func() {
		// A conflict means that the command has closed its input, which is its own choice.
		if err := c.SendInput(ctx); err != nil && ci.KindOf(err) != ci.Conflict {
			cancel(fmt.Errorf("cannot send the input: %w", err))
		}
	})
	if c.TTY {
		background.Go(func() { c.sendSizes(ctx) })
	}
	code, err := c.PrintOutput(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil && code != 0:
		return &cli.ExitError{Code: code}
	}
	return err
}

// Retrying repeats a call while the agent or all coordinators are unreachable.
func Retrying[Req, Res any](ctx context.Context, call func(context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	for deadline := time.Now().Add(ReconnectFor); ; {
		res, err := call(ctx, req)
		if err == nil || ci.KindOf(err) != ci.Unavailable || time.Now().After(deadline) {
			return res, err
		}
		if !retry.Pause(ctx, time.Second) {
			return nil, ctx.Err()
		}
	}
}

// PrintOutput copies the output until the command exits.
func (c *Command) PrintOutput(ctx context.Context) (exitCode int, err error) {
	req := &pb.ReadExecRequest{}
	for {
		res, err := Retrying(ctx, c.Read, req)
		if err != nil {
			return 0, err
		}
		for _, o := range res.GetOutput() {
			w := c.Env.Out
			if o.GetStderr() {
				w = c.Env.Err
			}
			if _, err := w.Write(o.GetData()); err != nil {
				return 0, err
			}
		}
		if req.Cursor = res.GetCursor(); res.ExitCode != nil {
			return int(res.GetExitCode()), nil
		}
	}
}

// SendInput copies the input until it ends.
func (c *Command) SendInput(ctx context.Context) error {
	req, buf := &pb.WriteExecRequest{}, make([]byte, inputChunk)
	for {
		n, err := c.Env.In.Read(buf)
		ended := errors.Is(err, io.EOF)
		if err != nil && !ended {
			return err
		}
		// The engine ends a terminal's output together with its input.
		req.Data, req.Close = buf[:n], ended && !c.TTY
		for sent := false; !sent; sent = len(req.GetData()) == 0 {
			res, err := Retrying(ctx, c.Write, req)
			if err != nil {
				return err
			}
			req.Data, req.Offset = req.GetData()[min(res.GetOffset()-req.GetOffset(), uint64(len(req.GetData()))):], res.GetOffset()
		}
		if ended {
			return nil
		}
	}
}

func (c *Command) sendSizes(ctx context.Context) {
	req := &pb.WriteExecRequest{}
	var last *pb.TerminalSize // the size may have changed while the command started
	for {
		if !retry.Pause(ctx, resizeInterval) {
			return
		}
		if req.Terminal = c.Size(); req.GetTerminal().GetRows() != last.GetRows() || req.GetTerminal().GetColumns() != last.GetColumns() {
			if _, err := c.Write(ctx, req); err == nil {
				last = req.GetTerminal()
			}
		}
	}
}

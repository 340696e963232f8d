package servicecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/cli"
	"github.com/slipway-ci/slipway/internal/base/retry"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	inputChunk = 512 << 10
	// resizeInterval is how often the terminal's size is polled; Windows has no signal for it.
	resizeInterval = 250 * time.Millisecond
	// reconnectFor is how long an unreachable agent or coordinator is waited for.
	reconnectFor = time.Minute
)

type execOptions struct {
	target
	instance, process string
	tty               bool
}

func execCommand(env *cli.Env) *cobra.Command {
	var o execOptions
	cmd := &cobra.Command{
		Use:   "exec ENV -- COMMAND [ARG...]",
		Short: "Run a command in an instance of a service",
		Long: `Run a command in an instance of a service, with the instance's variables and secrets.
Standard input is passed to the command, and slipway exits with the command's exit code.
The output is not masked.

The command line is written to the audit log before it runs. Exec needs the role admin in
the service's tenant in a production environment, for a service with gates, and beside a
secret that is protected or behind another service's gates.`,
		Example: `  slipway service exec beta -- sh
  slipway service exec prod --service db -- pg_dump -U postgres > dump.sql`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); len(args) < 2 || dash != 1 && dash != -1 {
				return cli.Usagef("%s needs an environment, then -- and a command, as in: slipway service exec beta -- sh", cmd.CommandPath())
			}
			in, inOK := terminalOf(env.In)
			out, outOK := terminalOf(env.Out)
			if !cmd.Flags().Changed("tty") {
				o.tty = inOK && outOK
			}
			if _, err := o.resolve(cmd.Context(), env, args[0]); err != nil {
				return err
			}
			console, err := cli.Service(env, slipwayv1connect.NewConsoleServiceClient)
			if err != nil {
				return err
			}
			s := &execSession{execOptions: o, env: env, console: console, in: in, out: out}
			return s.run(cmd.Context(), args[1:], inOK)
		},
	}
	o.bind(cmd)
	cmd.Flags().StringVar(&o.instance, "instance", "", "run in the instance with this `ID`, or end of an ID (default the oldest healthy one)")
	cmd.Flags().StringVar(&o.process, "process", "", "run in an instance of the process or job with this `NAME` (default deploy)")
	cmd.Flags().BoolVar(&o.tty, "tty", false, "allocate a terminal (default true if standard input and output are terminals)")
	return cmd
}

// terminalOf returns a stream's descriptor, or -1, and whether it is a terminal.
func terminalOf(stream any) (fd int, ok bool) {
	f, ok := stream.(*os.File)
	if !ok {
		return -1, false
	}
	return int(f.Fd()), term.IsTerminal(int(f.Fd()))
}

// execSession is a running command.
type execSession struct {
	execOptions
	env     *cli.Env
	console slipwayv1connect.ConsoleServiceClient
	in, out int // descriptors
	id      string
}

func (s *execSession) size() *pb.TerminalSize {
	if !s.tty {
		return nil
	}
	columns, rows, err := term.GetSize(s.out)
	if err != nil {
		columns, rows = 80, 24
	}
	return &pb.TerminalSize{Rows: uint32(rows), Columns: uint32(columns)}
}

func (s *execSession) run(ctx context.Context, command []string, interactive bool) error {
	started, err := s.console.StartExec(ctx, &pb.StartExecRequest{
		Environment: s.environment, Service: s.service, Sandbox: s.sandbox, Tenant: s.tenant, Instance: s.instance, Command: command, Terminal: s.size(),
		Process: s.process,
	})
	if err != nil {
		return err
	}
	s.id = started.GetSession()
	return s.relay(ctx, interactive)
}

// relay passes input and output until the command exits.
func (s *execSession) relay(ctx context.Context, interactive bool) error {
	if s.tty && interactive {
		state, err := term.MakeRaw(s.in)
		if err != nil {
			return err
		}
		defer func() { _ = term.Restore(s.in, state) }()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// A read from standard input cannot be interrupted, so nothing waits for these.
	var background sync.WaitGroup
	background.Go(func() {
		// A conflict means that the command has closed its input, which is its own choice.
		if err := s.sendInput(ctx); err != nil && ci.KindOf(err) != ci.Conflict {
			cancel(fmt.Errorf("cannot send the input: %w", err))
		}
	})
	if s.tty {
		background.Go(func() { s.sendSizes(ctx) })
	}
	code, err := s.printOutput(ctx)
	switch {
	case err != nil && ctx.Err() != nil:
		return context.Cause(ctx)
	case err == nil && code != 0:
		return &cli.ExitError{Code: code}
	}
	return err
}

// retrying repeats a call while the agent or all coordinators are unreachable.
func retrying[Req, Res any](ctx context.Context, call func(context.Context, *Req) (*Res, error), req *Req) (*Res, error) {
	for deadline := time.Now().Add(reconnectFor); ; {
		res, err := call(ctx, req)
		if err == nil || ci.KindOf(err) != ci.Unavailable || time.Now().After(deadline) {
			return res, err
		}
		if !retry.Pause(ctx, time.Second) {
			return nil, ctx.Err()
		}
	}
}

func (s *execSession) printOutput(ctx context.Context) (exitCode int, err error) {
	req := &pb.ReadExecRequest{Environment: s.environment, Service: s.service, Sandbox: s.sandbox, Tenant: s.tenant, Session: s.id}
	for {
		res, err := retrying(ctx, s.console.ReadExec, req)
		if err != nil {
			return 0, err
		}
		for _, o := range res.GetOutput() {
			w := s.env.Out
			if o.GetStderr() {
				w = s.env.Err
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

func (s *execSession) writeRequest() *pb.WriteExecRequest {
	return &pb.WriteExecRequest{Environment: s.environment, Service: s.service, Sandbox: s.sandbox, Tenant: s.tenant, Session: s.id}
}

func (s *execSession) sendInput(ctx context.Context) error {
	req, buf := s.writeRequest(), make([]byte, inputChunk)
	for {
		n, err := s.env.In.Read(buf)
		ended := errors.Is(err, io.EOF)
		if err != nil && !ended {
			return err
		}
		// The engine ends a terminal's output together with its input.
		req.Data, req.Close = buf[:n], ended && !s.tty
		for sent := false; !sent; sent = len(req.GetData()) == 0 {
			res, err := retrying(ctx, s.console.WriteExec, req)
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

func (s *execSession) sendSizes(ctx context.Context) {
	req := s.writeRequest()
	for last := s.size(); ; {
		if !retry.Pause(ctx, resizeInterval) {
			return
		}
		if req.Terminal = s.size(); req.GetTerminal().GetRows() != last.GetRows() || req.GetTerminal().GetColumns() != last.GetColumns() {
			if _, err := s.console.WriteExec(ctx, req); err == nil {
				last = req.GetTerminal()
			}
		}
	}
}

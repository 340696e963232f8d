package stepcmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/remote"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// leaveWait bounds the request that ends a shell. Without it, the agent does so after a minute.
	leaveWait = 5 * time.Second
	// quietWait is how long a wait is too short to explain.
	quietWait = 500 * time.Millisecond
)

// shell is one use of `slipway step shell`.
type shell struct {
	env                *cli.Env
	client             *slipway.Client
	api                slipwayv1connect.StepShellServiceClient
	run, step, session string
	// ownsRun is set if run is a debug run that this command has started.
	ownsRun bool
	// runCommand and noRun are the user's choice about the step's command, if any.
	runCommand, noRun bool
}

func shellCommand(env *cli.Env) *cobra.Command {
	s := &shell{env: env}
	var tty bool
	cmd := &cobra.Command{
		Use:   "shell RUN/STEP [-- COMMAND [ARG...]]",
		Short: "Open a shell in a running step, or in a copy of a finished one",
		Long: `Open a shell, or run a command, with a step's user, directory, variables, limits and network.
Standard input is passed on, and slipway exits with the command's exit code. The output is not masked.

For a finished step, this starts a debug run with the same image, commit, inputs and services,
and first runs the step's command. The shell then has the directory and variables that the script ended with.
A debug run has only the secrets and caches that a branch would get.
It saves nothing, and ends with the shell.

The step's command needs --run, or a yes on a terminal, if the debug run lacks a secret or ID token,
or the step has a concurrency group, follows a block or is in finally. Otherwise the shell opens without it.
On a terminal, a step that passed also asks.

A shell in a running step is manual input: the run no longer counts for merges and releases.
In a protected run it needs the role admin. Every shell is written to the audit log.`,
		Example: `  slipway step shell ci#12/test
  slipway step shell ci#12/test --no-run -- go test -run TestLogin ./auth`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 || (len(args) > 1 && cmd.ArgsLenAtDash() != 1) {
				return cli.Usagef("%s needs a step, and -- before a command, as in: slipway step shell ci#12/test -- env", cmd.CommandPath())
			}
			if !cmd.Flags().Changed("tty") {
				tty = remote.Interactive(env)
			}
			if s.noRun && s.runCommand {
				return cli.Usagef("--run and --no-run exclude each other")
			}
			return remote.UntilHangUp(cmd.Context(), func(ctx context.Context) error { return s.enter(ctx, args[0], args[1:], tty) })
		},
	}
	cmd.Flags().BoolVar(&s.runCommand, "run", false, "in a debug run, run the step's command first without asking")
	cmd.Flags().BoolVar(&s.noRun, "no-run", false, "in a debug run, do not run the step's command first")
	cmd.Flags().BoolVar(&tty, "tty", false, "allocate a terminal (default true if standard input and output are terminals)")
	return cmd
}

// enter runs a command in the named step, or in its debug run.
func (s *shell) enter(ctx context.Context, name string, argv []string, tty bool) error {
	err := s.selectStep(ctx, name)
	if err != nil {
		return err
	}
	defer s.leave(ctx)
	command := &remote.Command{Env: s.env, TTY: tty, Read: s.read, Write: s.write}
	err = s.open(ctx, argv, command)
	if err != nil {
		return err
	}
	return command.Relay(ctx)
}

// warn prints even with --quiet, because the shell is not what its user would assume.
func (s *shell) warn(text string) { fmt.Fprintln(s.env.Err, "warning: "+render.OneLine(text)) }

func (s *shell) note(format string, args ...any) {
	if !s.env.Quiet {
		fmt.Fprintln(s.env.Err, render.OneLine(fmt.Sprintf(format, args...)))
	}
}

// selectStep finds the step, and starts its debug run if it has finished.
func (s *shell) selectStep(ctx context.Context, name string) error {
	ref, err := runview.ParseStepRef(name)
	if err != nil {
		return err
	}
	if ref.Attempt != 0 {
		return cli.Usagef("a shell uses the latest attempt of a step; leave out #%d", ref.Attempt)
	}
	s.client, err = s.env.Client()
	if err != nil {
		return err
	}
	s.api = slipway.Service(s.client, slipwayv1connect.NewStepShellServiceClient)
	ref.Run, err = runview.ResolveRef(ctx, s.env, s.client, ref, runview.ToChange)
	if err != nil {
		return err
	}
	run, _, err := runview.GetRun(ctx, s.client, ref.Run)
	if err != nil {
		return err
	}
	step, err := runview.FindStep(run, ref.Step)
	if err != nil {
		return err
	}
	s.run = run.GetId()
	s.step = step.GetId()
	switch {
	case ci.StepState(step.GetState()).Terminal():
		return s.startDebugRun(ctx)
	case s.runCommand:
		return cli.Usagef("--run is for a finished step, and step %s is %s", s.step, step.GetState())
	case s.noRun:
		return cli.Usagef("--no-run is for a finished step, and step %s is %s", s.step, step.GetState())
	case run.GetDebug() == nil:
		s.note("step %s has not finished, so a shell in it is manual input to run %s", s.step, runview.Name(run))
	}
	return nil
}

// open waits until the step runs, and starts the command.
func (s *shell) open(ctx context.Context, argv []string, command *remote.Command) error {
	req := &pb.OpenStepShellRequest{Run: s.run, Step: s.step, Command: argv, IdempotencyKey: id.New()}
	delays := retry.Backoff{Initial: 5 * time.Millisecond, Max: time.Second}
	began, shown := time.Now(), ""
	for {
		req.Terminal = command.Size()
		asked := time.Now()
		res, err := remote.Retrying(ctx, s.api.OpenStepShell, req)
		if err != nil {
			return err
		}
		for _, warning := range res.GetWarnings() {
			s.warn(warning)
		}
		s.session = res.GetSession()
		if s.session != "" {
			return nil
		}
		if res.GetWaiting() != shown && time.Since(began) > quietWait {
			shown = res.GetWaiting()
			s.note("waiting: %s", shown)
		}
		if !retry.Pause(ctx, max(0, delays.Next()-time.Since(asked))) {
			return ctx.Err()
		}
	}
}

// leave ends the session, or a debug run that never got one.
func (s *shell) leave(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveWait)
	defer cancel()
	if s.session != "" {
		_, _ = s.api.WriteStepShell(ctx, &pb.WriteStepShellRequest{Run: s.run, Step: s.step, Session: s.session, HangUp: true})
	} else if s.ownsRun {
		_, _ = s.client.Runs().CancelRun(ctx, &pb.CancelRunRequest{Run: s.run, Reason: "no shell was opened"})
	}
}

func (s *shell) read(ctx context.Context, req *pb.ReadExecRequest) (*pb.ReadExecResponse, error) {
	res, err := s.api.ReadStepShell(ctx, &pb.ReadStepShellRequest{Run: s.run, Step: s.step, Session: s.session, Cursor: req.GetCursor()})
	if err != nil {
		return nil, err
	}
	return &pb.ReadExecResponse{Output: res.GetOutput(), Cursor: res.GetCursor(), ExitCode: res.ExitCode}, nil
}

func (s *shell) write(ctx context.Context, req *pb.WriteExecRequest) (*pb.WriteExecResponse, error) {
	res, err := s.api.WriteStepShell(ctx, &pb.WriteStepShellRequest{
		Run: s.run, Step: s.step, Session: s.session, Offset: req.GetOffset(), Data: req.GetData(), Close: req.GetClose(), Terminal: req.GetTerminal(),
	})
	return &pb.WriteExecResponse{Offset: res.GetOffset()}, err
}

package servicecmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/remote"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/service"
)

// cancelWait bounds the request that stops a one-off command after an interrupt.
const cancelWait = 5 * time.Second

func runCommand(env *cli.Env) *cobra.Command {
	var o execOptions
	var volumes bool
	cmd := &cobra.Command{
		Use:   "run ENV -- COMMAND [ARG...]",
		Short: "Run a command in a new container of a service",
		Long: `Run a command in a new container of the deployed release, with the variables, secrets,
files and peers of the service. Standard input is passed to the command, and slipway exits
with the command's exit code. The output is neither masked nor kept.

The paths of the service's volumes are empty and read-only.
With --volumes, the instance is stopped while the command runs, and the command has its volumes.
That is the default for a database that is down.

The container stops when slipway is interrupted, or a minute after it has lost its connection.
The command needs the same role as "slipway service exec", and is written to the audit log.`,
		Example: `  slipway service run beta -- ./manage shell
  slipway service run prod -- ./manage import < orders.csv`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if dash := cmd.ArgsLenAtDash(); len(args) < 2 || dash != 1 && dash != -1 {
				return cli.Usagef("%s needs an environment, then -- and a command, as in: slipway service run beta -- sh", cmd.CommandPath())
			}
			if !cmd.Flags().Changed("tty") {
				o.tty = remote.Interactive(env)
			}
			processes, err := o.processes(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			console, err := cli.Service(env, slipwayv1connect.NewConsoleServiceClient)
			if err != nil {
				return err
			}
			s := &execSession{execOptions: o, env: env, console: console}
			return s.runOneOff(cmd.Context(), processes, args[1:], volumes)
		},
	}
	o.bind(cmd)
	cmd.Flags().BoolVar(&volumes, "volumes", false, "stop the instance, and give the command its volumes")
	cmd.Flags().BoolVar(&o.tty, "tty", false, "allocate a terminal (default true if standard input and output are terminals)")
	return cmd
}

// processes completes the target, and returns a client.
func (t *target) processes(ctx context.Context, env *cli.Env, environment string) (slipwayv1connect.ProcessServiceClient, error) {
	if _, err := t.resolve(ctx, env, environment); err != nil {
		return nil, err
	}
	return cli.Service(env, slipwayv1connect.NewProcessServiceClient)
}

func (s *execSession) runOneOff(ctx context.Context, api slipwayv1connect.ProcessServiceClient, command []string, volumes bool) error {
	started, err := api.StartOneOff(ctx, &pb.StartOneOffRequest{
		Environment: s.environment, Service: s.service, Sandbox: s.sandbox, Tenant: s.tenant, Command: command, Terminal: s.tty,
		Volumes: volumes,
	})
	if err != nil {
		return err
	}
	if started.GetVolumes() && !s.env.Quiet {
		fmt.Fprintln(s.env.Err, "the command has the volumes, and the instance is stopped until it ends")
	}
	number := started.GetRun().GetNumber()
	if err = s.attach(ctx, api, number); err == nil {
		err = s.command().Relay(ctx)
	}
	_, isExit := errors.AsType[*cli.ExitError](err)
	if err != nil && !isExit {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelWait)
		defer cancel()
		// If this fails, the agent stops the container when its session expires.
		_, _ = api.CancelJob(ctx, &pb.CancelJobRequest{
			Environment: s.environment, Service: s.service, Sandbox: s.sandbox, Tenant: s.tenant, Job: service.OneOff, Number: number,
		})
	}
	return err
}

// attach waits for the container of a one-off command, and opens its session.
func (s *execSession) attach(ctx context.Context, api slipwayv1connect.ProcessServiceClient, number int32) error {
	req := &pb.AttachOneOffRequest{
		Environment: s.environment, Service: s.service, Sandbox: s.sandbox, Tenant: s.tenant, Number: number, Terminal: s.command().Size(),
	}
	for pause, shown := 50*time.Millisecond, ""; ; pause = min(pause*5/4, time.Second) {
		res, err := remote.Retrying(ctx, api.AttachOneOff, req)
		run := res.GetRun()
		switch s.id = res.GetSession(); {
		case err != nil || s.id != "":
			return err
		case run.GetDone():
			return fmt.Errorf("cannot run the command: %s", render.OneLine(outcome(run)))
		case run.GetMessage() != shown && run.GetMessage() != "" && !s.env.Quiet:
			shown = run.GetMessage()
			fmt.Fprintln(s.env.Err, "waiting:", strings.TrimPrefix(render.OneLine(shown), "waiting for "))
		}
		if !retry.Pause(ctx, pause) {
			return ctx.Err()
		}
	}
}

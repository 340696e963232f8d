package servicecmd

import (
	"context"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/remote"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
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
			if !cmd.Flags().Changed("tty") {
				o.tty = remote.Interactive(env)
			}
			if _, err := o.resolve(cmd.Context(), env, args[0]); err != nil {
				return err
			}
			console, err := cli.Service(env, slipwayv1connect.NewConsoleServiceClient)
			if err != nil {
				return err
			}
			s := &execSession{execOptions: o, env: env, console: console}
			return s.run(cmd.Context(), args[1:])
		},
	}
	o.bind(cmd)
	cmd.Flags().StringVar(&o.instance, "instance", "", "run in the instance with this `ID`, or end of an ID (default the oldest healthy one)")
	cmd.Flags().StringVar(&o.process, "process", "", "run in an instance of the process or job with this `NAME` (default deploy)")
	cmd.Flags().BoolVar(&o.tty, "tty", false, "allocate a terminal (default true if standard input and output are terminals)")
	return cmd
}

// execSession is a running command.
type execSession struct {
	execOptions
	env     *cli.Env
	console slipwayv1connect.ConsoleServiceClient
	id      string
}

func (s *execSession) run(ctx context.Context, command []string) error {
	started, err := s.console.StartExec(ctx, &pb.StartExecRequest{
		Environment: s.environment, Service: s.service, Sandbox: s.sandbox, Tenant: s.tenant, Instance: s.instance, Command: command,
		Terminal: s.command().Size(), Process: s.process,
	})
	if err != nil {
		return err
	}
	s.id = started.GetSession()
	return s.command().Relay(ctx)
}

// command returns the relay of the session.
func (s *execSession) command() *remote.Command {
	return &remote.Command{Env: s.env, TTY: s.tty, Read: s.read, Write: s.write}
}

func (s *execSession) read(ctx context.Context, req *pb.ReadExecRequest) (*pb.ReadExecResponse, error) {
	return s.console.ReadExec(ctx, &pb.ReadExecRequest{
		Environment: s.environment, Service: s.service, Sandbox: s.sandbox, Tenant: s.tenant, Session: s.id, Cursor: req.GetCursor(),
	})
}

func (s *execSession) write(ctx context.Context, req *pb.WriteExecRequest) (*pb.WriteExecResponse, error) {
	return s.console.WriteExec(ctx, &pb.WriteExecRequest{
		Environment: s.environment, Service: s.service, Sandbox: s.sandbox, Tenant: s.tenant, Session: s.id,
		Offset: req.GetOffset(), Data: req.GetData(), Close: req.GetClose(), Terminal: req.GetTerminal(),
	})
}

package servicecmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// shortID is how much of an instance's ID a log line shows. The end of an ID is its random part.
const shortID = 8

type logsOptions struct {
	target
	instance, since        string
	until, search, process string
	tail                   int32
	follow, timestamps     bool
	access                 bool
}

func logsCommand(env *cli.Env) *cobra.Command {
	var o logsOptions
	cmd := &cobra.Command{
		Use:   "logs ENV",
		Short: "Print the output of a service's instances",
		Long: `Print the recent output of all instances of a service in time order, with secrets
masked. Each line starts with its release and instance. The output of processes, jobs and the
"before" command is included, and hosts keep that of replaced instances for 7 days.`,
		Example: `  slipway service logs beta
  slipway service logs prod --follow --tail 0
  slipway service logs prod --instance 6fmrcm8e --since 1h -o jsonl
  slipway service logs prod --search 'order 1234' --since 72h --until 48h`,
		Args: oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.follow && (env.Output == "json" || env.Output == "yaml") {
				return cli.Usagef("--follow prints lines as they arrive; use -o jsonl or table")
			}
			since, err := cli.ParseTime("--since", o.since, time.Now())
			if err != nil {
				return err
			}
			until, err := cli.ParseTime("--until", o.until, time.Now())
			if err != nil {
				return err
			}
			if _, err := o.resolve(cmd.Context(), env, args[0]); err != nil {
				return err
			}
			req := &pb.StreamServiceLogsRequest{
				Environment: o.environment, Service: o.service, Sandbox: o.sandbox, Tenant: o.tenant, Instance: o.instance, Since: since, Follow: o.follow,
			}
			req.Access, req.Until, req.Search, req.Process = o.access, until, o.search, o.process
			if cmd.Flags().Changed("tail") {
				req.Tail = &o.tail
			}
			return o.run(cmd.Context(), env, req)
		},
	}
	o.bind(cmd)
	f := cmd.Flags()
	f.BoolVarP(&o.follow, "follow", "f", false, "keep printing new lines, also of new instances")
	f.StringVar(&o.instance, "instance", "", "print only the instance with this `ID`, or end of an ID")
	f.Int32Var(&o.tail, "tail", 0, "start with the last `N` lines, at most 10000 (default 200, or 10000 with --since)")
	f.StringVar(&o.since, "since", "", "print only lines after `TIME`: a duration such as 15m, or an RFC 3339 time")
	f.StringVar(&o.until, "until", "", "print only lines up to `TIME`")
	f.StringVar(&o.search, "search", "", "print only lines that contain `TEXT`, in any case")
	f.StringVar(&o.process, "process", "", "print only the process or job with this `NAME`; the main one is deploy")
	f.BoolVar(&o.access, "access", false, "print the HTTP requests of a service with access_log instead of its output")
	f.BoolVar(&o.timestamps, "timestamps", false, "start each line with its time")
	return cmd
}

// run prints the stream. A follower reconnects and continues after the last line.
func (o *logsOptions) run(ctx context.Context, env *cli.Env, req *pb.StreamServiceLogsRequest) error {
	console, err := cli.Service(env, slipwayv1connect.NewConsoleServiceClient)
	if err != nil {
		return err
	}
	began := timestamppb.Now()
	for connected := false; ; {
		received, err := o.stream(ctx, env, console, req)
		if connected = connected || received; !o.follow || !connected || ctx.Err() != nil || err != nil && ci.KindOf(err) != ci.Unavailable {
			return err
		}
		if received && !env.Quiet {
			fmt.Fprintf(env.Err, "the connection was lost (%v); reconnecting\n", err)
		}
		if req.Tail = nil; req.GetSince() == nil {
			req.Since = began
		}
		if !retry.Pause(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// stream prints one stream, and advances req.Since.
func (o *logsOptions) stream(ctx context.Context, env *cli.Env, console slipwayv1connect.ConsoleServiceClient, req *pb.StreamServiceLogsRequest) (received bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := console.StreamServiceLogs(ctx, req)
	if err != nil {
		return false, err
	}
	defer func() { cancel(); _ = stream.Close() }()
	for stream.Receive() {
		received = true
		if err := o.print(env, stream.Msg()); err != nil {
			return true, err
		}
		for _, line := range stream.Msg().GetLines() {
			if line.GetAt().AsTime().After(req.GetSince().AsTime()) {
				req.Since = line.GetAt()
			}
		}
	}
	if wire.Interrupted(stream.Err()) {
		return received, ci.Errorf(ci.Unavailable, "the server closed the connection: %w", stream.Err())
	}
	return received, wire.FromConnect(stream.Err())
}

func (o *logsOptions) print(env *cli.Env, res *pb.StreamServiceLogsResponse) error {
	for _, warning := range res.GetWarnings() {
		fmt.Fprintln(env.Err, "warning:", render.OneLine(warning))
	}
	style := env.Style(env.Out)
	return cli.PrintList(env, res, res.GetLines(), (*pb.ServiceLogLine).GetInstance, func() error {
		for _, line := range res.GetLines() {
			prefix := line.GetRelease() + " " + line.GetInstance()[max(0, len(line.GetInstance())-shortID):]
			if line.GetProcess() != "" {
				prefix += " " + line.GetProcess()
			} else if line.GetTask() {
				prefix += " before"
			}
			if o.timestamps {
				prefix = line.GetAt().AsTime().Local().Format("2006-01-02T15:04:05.000Z07:00") + " " + prefix
			}
			if _, err := fmt.Fprintln(env.Out, style.Dim(prefix+" |"), render.LogLine(line.GetText())); err != nil {
				return err
			}
		}
		return nil
	})
}

// Package notificationcmd implements `slipway notification`.
package notificationcmd

import (
	"cmp"
	"context"
	"fmt"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway notification`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("notification", "List and retry the webhooks and Slack messages of runs and services", listCommand(env), retryCommand(env))
}

func listCommand(env *cli.Env) *cobra.Command {
	req := &pb.ListNotificationsRequest{}
	cmd := &cobra.Command{
		Use:     "ls [RUN]",
		Aliases: []string{"list"},
		Short:   "List the notifications of a run (default the latest) or of services, with their results",
		Example: `  slipway notification ls ci#12
  slipway notification ls --service shop --environment prod
  slipway notification ls --undelivered`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			err := selectSource(cmd.Context(), env, req, args)
			if err != nil {
				return err
			}
			service, err := cli.Service(env, slipwayv1connect.NewNotificationServiceClient)
			if err != nil {
				return err
			}
			res, err := service.ListNotifications(cmd.Context(), req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetNotifications(), (*pb.Notification).GetId, func() error { return table(env, res.GetNotifications()) })
		},
	}
	cmd.Flags().StringVarP(&req.Service, "service", "s", "", "list those of the service `NAME`, also if it was removed")
	cmd.Flags().StringVar(&req.Environment, "environment", "", "list those of the services in `ENV`")
	cmd.Flags().BoolVar(&req.Undelivered, "undelivered", false, "list only those whose last attempt failed; without RUN, of all runs, services and merge queues")
	return cmd
}

// selectSource completes a request with the run, or with the tenant whose notifications it lists.
func selectSource(ctx context.Context, env *cli.Env, req *pb.ListNotificationsRequest, args []string) error {
	ofServices := req.GetService() != "" || req.GetEnvironment() != ""
	if ofServices && len(args) > 0 {
		return cli.Usagef("name either a run, or services with --service and --environment")
	}
	if len(args) == 0 && (ofServices || req.GetUndelivered()) {
		req.Tenant = env.Tenant
		return nil
	}
	cl, err := env.Client()
	if err != nil {
		return err
	}
	req.Run, err = runview.Resolve(ctx, env, cl, runview.RunArg(args), runview.ToRead)
	return err
}

func table(env *cli.Env, list []*pb.Notification) error {
	if len(list) == 0 {
		return env.Line("no notifications; results are kept for 7 days, and pull requests from forks send none")()
	}
	var rows [][]string
	for _, n := range list {
		detail := n.GetError()
		switch {
		case n.GetState() == "skipped":
			detail = "its condition is false"
		case n.GetState() == "delivered":
			detail = fmt.Sprintf("HTTP %d", n.GetHttpStatus())
		case n.GetState() == "pending" && detail != "":
			detail += "; next attempt in " + render.Duration(max(time.Until(n.GetNextAttemptAt().AsTime()), 0))
		}
		about := cmp.Or(n.GetStep(), path.Join(n.GetEnvironment(), n.GetService()), n.GetSubject())
		rows = append(rows, []string{
			n.GetId(), strings.TrimSpace(n.GetEvent() + " " + about), cmp.Or(strings.TrimSpace(n.GetKind()+" "+n.GetTarget()), "(archived run)"),
			n.GetState(), strconv.Itoa(int(n.GetAttempts())), detail,
		})
	}
	return render.Table(env.Out, []string{"ID", "EVENT", "TARGET", "STATE", "ATTEMPTS", "DETAIL"}, rows)
}

func retryCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "retry ID",
		Short: "Send a failed or pending notification again",
		Args:  cli.Exactly(1, "the ID of a notification"),
		RunE: func(cmd *cobra.Command, args []string) error {
			service, err := cli.Service(env, slipwayv1connect.NewNotificationServiceClient)
			if err != nil {
				return err
			}
			res, err := service.RetryNotification(cmd.Context(), &pb.RetryNotificationRequest{Id: args[0]})
			if err != nil {
				return err
			}
			n := res.GetNotification()
			list := "pr show"
			if n.GetRun() != "" || n.GetService() != "" {
				list = "notification ls " + cmp.Or(n.GetRun(), "--service "+n.GetService())
			}
			return env.Print(n, n.GetId(), env.Line("queued %s; `slipway %s` shows the result", n.GetId(), list))
		},
	}
}

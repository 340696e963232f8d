// Package sandboxcmd implements `slipway sandbox`.
package sandboxcmd

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway sandbox`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("sandbox", "List and remove the sandboxes of pull requests", listCommand(env), removeCommand(env))
}

func listCommand(env *cli.Env) *cobra.Command {
	var req pb.ListSandboxesRequest
	cmd := &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List sandboxes with their result and URL",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			sandboxes, err := cli.Service(env, slipwayv1connect.NewSandboxServiceClient)
			if err != nil {
				return err
			}
			req.Tenant = env.Tenant
			res, err := sandboxes.ListSandboxes(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetSandboxes(), (*pb.Sandbox).GetName, func() error { return printTable(env, res.GetSandboxes()) })
		},
	}
	cmd.Flags().StringVarP(&req.Service, "service", "s", "", "list only the sandboxes of the service with this `NAME`")
	cmd.Flags().Int32Var(&req.PullRequest, "pull-request", 0, "list only the sandboxes of the pull request with this `NUMBER`, and the URLs of its change")
	return cmd
}

func printTable(env *cli.Env, sandboxes []*pb.Sandbox) error {
	var rows, changes [][]string
	for _, s := range sandboxes {
		for _, url := range s.GetChangeUrls() {
			changes = append(changes, []string{s.GetService() + " " + s.GetName(), url})
		}
		expires := "-"
		if at := s.GetExpiresAt(); at != nil {
			expires = "in " + render.Duration(max(time.Until(at.AsTime()).Round(time.Second), 0))
		}
		reason, _, _ := strings.Cut(s.GetReason(), "\n")
		rows = append(rows, []string{
			s.GetName(), cmp.Or(s.GetService(), "-"), cmp.Or(s.GetEnvironment(), "-"), s.GetState(), serviceview.Short(s.GetCommit()),
			expires, cmp.Or(s.GetUrl(), "-"), reason,
		})
	}
	err := render.Table(env.Out, []string{"SANDBOX", "SERVICE", "ENVIRONMENT", "STATE", "COMMIT", "EXPIRES", "URL", "REASON"}, rows)
	if err != nil || len(changes) == 0 {
		return err
	}
	_, _ = fmt.Fprintln(env.Out)
	return render.Table(env.Out, []string{"CHANGE OF", "URL"}, changes)
}

func removeCommand(env *cli.Env) *cobra.Command {
	var req pb.RemoveSandboxRequest
	cmd := &cobra.Command{
		Use:     "rm SANDBOX",
		Aliases: []string{"remove"},
		Short:   "Remove a sandbox and delete its volumes",
		Long: `Remove a sandbox and delete its volumes. SANDBOX is a name such as pr-12, or the number of
the pull request. The next passing build of that pull request creates it again.`,
		Example: `  slipway sandbox rm pr-12`,
		Args:    cli.Exactly(1, "the name of a sandbox"),
		RunE: func(cmd *cobra.Command, args []string) error {
			sandboxes, err := cli.Service(env, slipwayv1connect.NewSandboxServiceClient)
			if err != nil {
				return err
			}
			req.Name, req.Tenant = "pr-"+strings.TrimPrefix(strings.TrimPrefix(args[0], "#"), "pr-"), env.Tenant
			if req.Service, err = serviceview.DefaultService(cmd.Context(), req.GetService()); err != nil {
				return err
			}
			res, err := sandboxes.RemoveSandbox(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return env.Print(res, req.GetName(), env.Line("removing sandbox %s", req.GetName()))
		},
	}
	serviceview.ServiceFlag(cmd, &req.Service)
	return cmd
}

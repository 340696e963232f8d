// Package badgecmd implements `slipway badge`.
package badgecmd

import (
	"cmp"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway badge`.
func Command(env *cli.Env) *cobra.Command {
	enable := setCommand(env, true, &cobra.Command{
		Use:   "enable WORKFLOW",
		Short: "Publish a workflow's status badge and print its Markdown",
		Long: `Publish a workflow's status badge and print its Markdown. Anyone who has the badge's URL can
see the workflow's name and its latest result on the default branch. WORKFLOW is its name or the
path of its file. For a badge that is already enabled, this prints the same Markdown again.`,
		Example: `  slipway badge enable ci --repo acme/shop`,
	})
	disable := setCommand(env, false, &cobra.Command{
		Use:     "disable WORKFLOW",
		Short:   "Remove a workflow's status badge and revoke its URL",
		Example: `  slipway badge disable ci --repo acme/shop`,
	})
	return cli.Noun("badge", "Publish the status of workflows as images", listCommand(env), enable, disable)
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the workflows of linked repositories with their badges",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			badges, err := cli.Service(env, slipwayv1connect.NewBadgeServiceClient)
			if err != nil {
				return err
			}
			res, err := badges.ListBadges(cmd.Context(), &pb.ListBadgesRequest{Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetBadges(), (*pb.Badge).GetWorkflow, func() error {
				var rows [][]string
				for _, b := range res.GetBadges() {
					rows = append(rows, []string{b.GetWorkflow(), b.GetRepository(), cmp.Or(b.GetStatus(), "disabled"), cmp.Or(b.GetUrl(), "-")})
				}
				return render.Table(env.Out, []string{"WORKFLOW", "REPOSITORY", "BADGE", "URL"}, rows)
			})
		},
	}
}

func setCommand(env *cli.Env, enabled bool, cmd *cobra.Command) *cobra.Command {
	req := &pb.SetBadgeRequest{Enabled: enabled}
	cmd.Args = cli.Exactly(1, "the name of a workflow")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		badges, err := cli.Service(env, slipwayv1connect.NewBadgeServiceClient)
		if err != nil {
			return err
		}
		req.Tenant, req.Workflow = env.Tenant, args[0]
		res, err := badges.SetBadge(cmd.Context(), req)
		if err != nil {
			return err
		}
		b := res.GetBadge()
		if enabled {
			return env.Print(res, b.GetWorkflow(), env.Line("%s", b.GetMarkdown()))
		}
		return env.Print(res, b.GetWorkflow(), env.Line("disabled the badge of %s in %s", b.GetWorkflow(), b.GetRepository()))
	}
	cmd.Flags().StringVar(&req.Repo, "repo", "", "the linked `REPO` that has the workflow, if several do")
	return cmd
}

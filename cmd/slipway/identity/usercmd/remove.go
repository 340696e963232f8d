package usercmd

import (
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/removalview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func removeCommand(env *cli.Env) *cobra.Command {
	var req pb.RemoveUserRequest
	var dryRun, keepNamed bool
	cmd := &cobra.Command{
		Use:     "rm USER",
		Aliases: []string{"remove"},
		Short:   "Remove a user and revoke the user's sessions and tokens",
		Long: `List what depends on a user. Then end the user's sessions and open streams, delete the
user's roles, revoke every token that the user created or that is in the user's name, and
block the next sign-in.`,
		Example: `  slipway user rm ada --dry-run
  slipway user rm ada --reason "left the company"`,
		Args: cli.Exactly(1, "a user"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			req.User = args[0]
			req.RevokeNamedTokens = !keepNamed
			users, err := cli.Service(env, slipwayv1connect.NewUserServiceClient)
			if err != nil {
				return err
			}
			removals, err := removalview.Client(env)
			if err != nil {
				return err
			}
			plan, err := removals.GetUserRemovalPlan(ctx, &pb.GetUserRemovalPlanRequest{User: req.GetUser(), RevokeNamedTokens: !keepNamed})
			if err != nil {
				return err
			}
			if dryRun {
				return removalview.Print(env, plan)
			}
			if err := removalview.Confirm(ctx, env, plan, "remove user "+args[0]+" and revoke the user's tokens"); err != nil {
				return err
			}
			res, err := users.RemoveUser(ctx, &req)
			if err != nil {
				return err
			}
			return env.Print(res.GetUser(), res.GetUser().GetName(), env.Line("removed user %s", res.GetUser().GetName()))
		},
	}
	removalview.Flags(cmd, &dryRun, &req.Reason)
	cmd.Flags().BoolVar(&keepNamed, "keep-named-tokens", false, "keep the tokens that others created in the user's name")
	return cmd
}

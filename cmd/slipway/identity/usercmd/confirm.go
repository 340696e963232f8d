package usercmd

import (
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func confirmCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "confirm USER",
		Short: "Confirm that a guest is a separate person, so that their approvals count",
		Long: `Confirm that a guest is not the person who created the invitation. It needs a cluster
administrator other than that person.`,
		Example: `  slipway user confirm _ben`,
		Args:    cli.Exactly(1, "a user"),
		RunE: func(cmd *cobra.Command, args []string) error {
			invitations, err := cli.Service(env, slipwayv1connect.NewInvitationServiceClient)
			if err != nil {
				return err
			}
			res, err := invitations.ConfirmGuest(cmd.Context(), &pb.ConfirmGuestRequest{User: args[0]})
			if err != nil {
				return err
			}
			return env.Print(res.GetUser(), res.GetUser().GetName(), env.Line("confirmed user %s", res.GetUser().GetName()))
		},
	}
}

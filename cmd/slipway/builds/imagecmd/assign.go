package imagecmd

import (
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func assignCommand(env *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "assign NAME:TAG",
		Short: "Make a linked repository the owner of a protected tag",
		Long: `Make a linked repository the owner of a protected tag. Releases that are made from the images that it
has pushed under the tag then meet the provenance gate. It needs the role admin in the tenant.`,
		Example: `  slipway image assign base:stable --repo acme/images`,
		Args:    cli.Exactly(1, "a tag as NAME:TAG"),
	}
	link := cli.LinkFlags(cmd, "linked `REPO` that owns the tag")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		client, err := cli.Service(env, slipwayv1connect.NewOwnershipServiceClient)
		if err != nil {
			return err
		}
		res, err := client.AssignTag(cmd.Context(), &pb.AssignTagRequest{Tenant: env.Tenant, Tag: args[0], Repo: link.Repo(), Path: link.Path})
		if err != nil {
			return err
		}
		return env.Print(res, res.GetTag(), env.Line("%s belongs to %s", res.GetTag(), res.GetRepo()))
	}
	return cmd
}

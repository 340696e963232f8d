package servicecmd

import (
	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func bindCommand(env *cli.Env) *cobra.Command {
	var req pb.BindServiceRequest
	cmd := &cobra.Command{
		Use:   "bind REPO",
		Short: "Change the repository that a service belongs to",
		Long: `Change the linked repository and directory that a service belongs to. Only that link can
release the service and supply its rules. A service's first protected release binds it, so
you need this command only to move a service. It needs the role admin in the tenant.

REPO is the URL, name or ID of a link, as "slipway repo ls" shows it.`,
		Example: `  slipway service bind acme/shop --service api --path services/api`,
		Args:    cli.Exactly(1, "a linked repository"),
		RunE: func(cmd *cobra.Command, args []string) error {
			sources, err := cli.Service(env, slipwayv1connect.NewSourceServiceClient)
			if err != nil {
				return err
			}
			if req.Service, err = serviceview.DefaultService(cmd.Context(), req.GetService()); err != nil {
				return err
			}
			req.Repo, req.Tenant = args[0], env.Tenant
			res, err := sources.BindService(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return env.Print(res, res.GetService(), env.Line("%s belongs to %s", res.GetService(), res.GetSource()))
		},
	}
	serviceview.ServiceFlag(cmd, &req.Service)
	cmd.Flags().StringVar(&req.Path, "path", "", "the linked `DIR`, if the repository has several links")
	return cmd
}

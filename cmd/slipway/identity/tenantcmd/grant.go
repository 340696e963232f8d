package tenantcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

func grantCommand(env *cli.Env) *cobra.Command {
	return setGrant(env, true, "holds", &cobra.Command{
		Use:   "grant TENANT GRANT",
		Short: "Give a tenant a grant",
		Long: `Give a tenant one of these grants:

  host_access  use the hosts of shared pools: docker: host, process steps, and the
               hosts' git and registry logins
  docker_raw   use docker: raw, where the tenant also has host access

A tenant with host access can read the data of every tenant that shares its pools.`,
	})
}

func revokeCommand(env *cli.Env) *cobra.Command {
	return setGrant(env, false, "does not hold", &cobra.Command{
		Use:   "revoke TENANT GRANT",
		Short: "Revoke a tenant's grant",
		Long: `Revoke host_access or docker_raw. The change applies to every step that has not
started yet. Running steps continue.`,
	})
}

func setGrant(env *cli.Env, held bool, result string, cmd *cobra.Command) *cobra.Command {
	cmd.Args = cli.Exactly(2, "a tenant and a grant")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		client, err := env.Client()
		if err != nil {
			return err
		}
		grants := slipway.Service(client, slipwayv1connect.NewGrantServiceClient)
		req := &pb.SetGrantRequest{Tenant: args[0], Grant: args[1], Held: held}
		change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_SetGrant{SetGrant: req}}
		if previewview.DryRun(cmd) {
			return previewview.Print(cmd, env, change)
		}
		res, err := grants.SetGrant(cmd.Context(), req)
		if err != nil {
			return err
		}
		return env.Print(res.GetTenant(), args[0], func() error {
			_, err := fmt.Fprintf(env.Out, "tenant %s %s the grant %s\n", args[0], result, args[1])
			return err
		})
	}
	return previewview.WithDryRun(cmd)
}

// grantsOf lists all grants of a tenant.
func grantsOf(t *pb.Tenant) []string {
	if t.GetHostAccess() {
		return append([]string{ci.GrantHostAccess}, t.GetGrants()...)
	}
	return t.GetGrants()
}

// Package tenantcmd implements `slipway tenant`.
package tenantcmd

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Command returns `slipway tenant`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("tenant", "Manage tenants, their quotas and their grants",
		createCommand(env), listCommand(env), quotaCommand(env), templateCommand(env),
		grantCommand(env), revokeCommand(env), domainCommand(env), removeCommand(env))
}

func printTenant(env *cli.Env, t *pb.Tenant, what string) error {
	return env.Print(t, t.GetId(), func() error {
		_, err := fmt.Fprintf(env.Out, "tenant %s %s: at most %s\n", t.GetId(), what, render.Count(t.GetMaxQueued(), "waiting step"))
		return err
	})
}

func createCommand(env *cli.Env) *cobra.Command {
	var req pb.CreateTenantRequest
	cmd := &cobra.Command{
		Use:   "create TENANT",
		Short: "Create a tenant",
		Long: `Create a tenant. In shared pools it runs only containers, unless it gets the grant host_access.

For a signed-in user who is not a cluster administrator, this creates a self-service
tenant, with the template's quota and with the user as its admin.`,
		Example: `  slipway tenant create shop --max-queued 500
  slipway tenant create platform --grant host_access`,
		Args: cli.Exactly(1, "a name for the tenant"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			req.Id = args[0]
			res, err := ids.CreateTenant(cmd.Context(), &req)
			if ci.KindOf(err) == ci.Forbidden {
				return createOwn(cmd.Context(), env, &req, err)
			}
			if err != nil {
				return err
			}
			return printTenant(env, res.GetTenant(), "is ready")
		},
	}
	cmd.Flags().StringSliceVar(&req.Grants, "grant", nil, "give the tenant a `GRANT`: host_access or docker_raw (repeatable)")
	cmd.Flags().BoolVar(&req.Restricted, "restricted", false, "fail if the tenant already exists with host access")
	cmd.Flags().Int32Var(&req.MaxQueued, "max-queued", 0, "allow at most `N` queued steps (default 100000)")
	return cmd
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List tenants with their queued steps and grants",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			res, err := ids.ListTenants(cmd.Context(), &pb.ListTenantsRequest{})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetTenants(), (*pb.Tenant).GetId, func() error {
				var rows [][]string
				for _, t := range res.GetTenants() {
					rows = append(rows, []string{
						t.GetId(), fmt.Sprintf("%d/%d", t.GetQueued(), t.GetMaxQueued()), cmp.Or(strings.Join(grantsOf(t), ","), "-"),
					})
				}
				return render.Table(env.Out, []string{"TENANT", "WAITING", "GRANTS"}, rows)
			})
		},
	}
}

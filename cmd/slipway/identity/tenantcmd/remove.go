package tenantcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/removalview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

func removeCommand(env *cli.Env) *cobra.Command {
	var reason string
	var dryRun bool
	cmd := &cobra.Command{
		Use:     "rm TENANT",
		Aliases: []string{"remove", "delete"},
		Short:   "Permanently delete a tenant",
		Long: `List what depends on a tenant, and delete it with its members' roles, tokens, links, secrets
and settings. First remove its services, volumes, backups, cloud resources and agents.
The name cannot be used again. It needs the role admin in all tenants.`,
		Example: `  slipway tenant rm shop --dry-run`,
		Args:    cli.Exactly(1, "a tenant"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, name := cmd.Context(), args[0]
			removals, err := removalview.Client(env)
			if err != nil {
				return err
			}
			plan, err := removals.GetTenantRemovalPlan(ctx, &pb.GetTenantRemovalPlanRequest{Tenant: name})
			if err != nil {
				return err
			}
			if dryRun {
				return removalview.Print(env, plan)
			}
			if err := removalview.Show(env, plan); err != nil {
				return err
			}
			if removalview.Count(plan, "blocks") > 0 {
				return ci.Errorf(ci.Conflict, "cannot delete tenant %s; first resolve each row with the effect `blocks`", name)
			}
			if err := env.Confirm(ctx, "permanently delete tenant "+name); err != nil {
				return err
			}
			done, err := removals.DeleteTenant(ctx, &pb.DeleteTenantRequest{Tenant: name, Confirm: name, Reason: reason})
			if err != nil {
				return err
			}
			for _, d := range done.GetDependents() {
				if d.GetKind() == "webhook" {
					fmt.Fprintf(env.Err, "warning: %s: %s\n", d.GetName(), d.GetDetail())
				}
			}
			return env.Print(done, name, env.Line("deleted tenant %s", name))
		},
	}
	removalview.Flags(cmd, &dryRun, &reason)
	return cmd
}

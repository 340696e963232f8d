package servicecmd

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/identity/removalview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

func retireCommand(env *cli.Env) *cobra.Command {
	var req pb.RetireServiceRequest
	var dryRun bool
	cmd := &cobra.Command{
		Use:   "retire SERVICE",
		Short: "Remove a service from all environments, and keep it from being deployed again",
		Long: `List what depends on a service, and stop it in every environment and sandbox. No push,
pipeline or deployment brings it back until "slipway service reinstate". Its volumes, backups
and releases stay. It needs the role admin in the tenant.`,
		Example: `  slipway service retire billing --dry-run
  slipway service retire billing --reason "replaced by payments"`,
		Args: cli.Exactly(1, "a service"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, name := cmd.Context(), args[0]
			removals, err := removalview.Client(env)
			if err != nil {
				return err
			}
			plan, err := removals.GetServiceRemovalPlan(ctx, &pb.GetServiceRemovalPlanRequest{Service: name, Tenant: env.Tenant})
			if err != nil {
				return err
			}
			if dryRun {
				return removalview.Print(env, plan)
			}
			if err := removalview.Show(env, plan); err != nil {
				return err
			}
			if removalview.Count(plan, "breaks") > 0 && !req.GetForce() {
				return ci.Errorf(ci.Conflict, "cannot retire %s while other services call it; deploy them without that peer, or pass --force", name)
			}
			if err := env.Confirm(ctx, "retire "+name+" and stop it everywhere"); err != nil {
				return err
			}
			req.Service = name
			req.Tenant = env.Tenant
			done, err := removals.RetireService(ctx, &req)
			if err != nil {
				return err
			}
			return env.Print(done, name, env.Line("retired %s", name))
		},
	}
	removalview.Flags(cmd, &dryRun, &req.Reason)
	cmd.Flags().BoolVar(&req.Force, "force", false, "retire it although other services call it")
	return cmd
}

func retiredCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "retired",
		Short: "List retired services",
		Args:  cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			removals, err := removalview.Client(env)
			if err != nil {
				return err
			}
			res, err := removals.ListRetiredServices(cmd.Context(), &pb.ListRetiredServicesRequest{Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetServices(), (*pb.RetiredService).GetName, func() error {
				if len(res.GetServices()) == 0 {
					_, err := fmt.Fprintln(env.Out, "no retired services")
					return err
				}
				var rows [][]string
				for _, s := range res.GetServices() {
					rows = append(rows, []string{s.GetName(), s.GetTenant(), render.Ago(s.GetRetiredAt(), time.Now()), s.GetRetiredBy(), cmp.Or(s.GetReason(), "-")})
				}
				return render.Table(env.Out, []string{"SERVICE", "TENANT", "RETIRED", "BY", "REASON"}, rows)
			})
		},
	}
}

func reinstateCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "reinstate SERVICE",
		Short: "Allow releases and deployments of a retired service again",
		Args:  cli.Exactly(1, "a service"),
		RunE: func(cmd *cobra.Command, args []string) error {
			removals, err := removalview.Client(env)
			if err != nil {
				return err
			}
			res, err := removals.ReinstateService(cmd.Context(), &pb.ReinstateServiceRequest{Service: args[0], Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return env.Print(res, args[0], env.Line("%s can be deployed again, and its next release enters its pipeline", args[0]))
		},
	}
}

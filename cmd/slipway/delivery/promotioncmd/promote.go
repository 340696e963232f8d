// Package promotioncmd implements `slipway promote`, `slipway promotion` and `slipway pipeline`.
package promotioncmd

import (
	"cmp"
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

const waitUsage = "show the promotion's progress, and exit with an error unless it succeeds"

// PromoteCommand returns `slipway promote`.
func PromoteCommand(env *cli.Env) *cobra.Command {
	var req pb.PromoteRequest
	var plan, wait bool
	cmd := &cobra.Command{
		Use:   "promote ENV",
		Short: "Promote a release to an environment",
		Long: `Request the promotion of a release: by default the newest that is verified in the preceding
environment. The request waits for approvals, soak time and deploy windows; any other closed
gate refuses it. With --plan, list the gates and the settings and commits that would change,
change nothing, and exit with 1 if a gate is closed.`,
		Example: `  slipway promote prod --plan
  slipway promote prod --release r12 --wait
  slipway promote prod --release r12 --break-glass --reason "checkout is down"`,
		Args: cli.Exactly(1, "the name of an environment"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if plan && wait {
				return cli.Usagef("--plan starts nothing, so there is nothing to wait for")
			}
			client, err := promotionview.Client(env)
			if err != nil {
				return err
			}
			req.Environment, req.Tenant = args[0], env.Tenant
			if req.Service, err = serviceview.DefaultService(cmd.Context(), req.GetService()); err != nil {
				return err
			}
			if plan {
				return showPlan(cmd.Context(), env, client, &req)
			}
			res, err := client.Promote(cmd.Context(), &req)
			if err != nil {
				return promotionview.Refusal(err)
			}
			return promotionview.Report(cmd.Context(), env, res.GetPromotion(), wait)
		},
	}
	f := cmd.Flags()
	f.StringVar(&req.Release, "release", "", "promote this `RELEASE`, such as r12")
	f.BoolVar(&plan, "plan", false, "show the gates and changes without promoting")
	f.BoolVar(&wait, "wait", false, waitUsage)
	f.BoolVar(&req.BreakGlass, "break-glass", false, "bypass the gates in an emergency, if a policy allows it; needs --reason and a later review")
	f.BoolVar(&req.WaiveUnreadable, "waive-unreadable", false, "waive the gates that cannot read their repository; needs --reason and a tenant admin")
	f.StringVarP(&req.Reason, "reason", "m", "", "`TEXT` for the history and the audit log")
	serviceview.ServiceFlag(cmd, &req.Service)
	return cmd
}

func showPlan(ctx context.Context, env *cli.Env, client slipwayv1connect.PromotionServiceClient, req *pb.PromoteRequest) error {
	res, err := client.PlanPromotion(ctx, &pb.PlanPromotionRequest{
		Environment: req.GetEnvironment(), Service: req.GetService(), Tenant: req.GetTenant(), Release: req.GetRelease(),
		BreakGlass: req.GetBreakGlass(), Reason: req.GetReason(), WaiveUnreadable: req.GetWaiveUnreadable(),
	})
	if err != nil {
		return err
	}
	subject := fmt.Sprintf("%s %s to %s", res.GetService(), res.GetRelease(), res.GetEnvironment())
	err = env.Print(res, res.GetRelease(), func() error {
		serviceview.Fields(env.Out, "Plan", subject, "Image", res.GetImage(), "Ref", res.GetRef(), "Commit", res.GetCommit(), "Promotion", res.GetPromotion())
		if res.GetDeployed() {
			fmt.Fprintf(env.Out, "%s already runs %s.\n", res.GetEnvironment(), res.GetRelease())
		}
		serviceview.Warnings(env, env.Out, res.GetWarnings())
		serviceview.Warnings(env, env.Out, res.GetDependents())
		return promotionview.Gates(env, env.Out, res.GetVerdict(), res.GetChanges())
	})
	if !res.GetVerdict().GetOpen() {
		return cmp.Or[error](err, &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("a gate is closed for %s", subject)})
	}
	return err
}

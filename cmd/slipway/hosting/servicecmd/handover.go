package servicecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func handOverCommand(env *cli.Env) *cobra.Command {
	var req pb.HandOverServiceRequest
	var wait bool
	cmd := &cobra.Command{
		Use:   "hand-over ENV",
		Short: "Give a renamed service the data and host names of its former name",
		Long: `Stop a renamed service's former name in one environment, and give its volumes, databases,
backups and host names to the new name. The new name's promotion must be waiting for nothing
else, and then starts. The service is down in between. It needs the role admin in the tenant.`,
		Example: `  slipway service hand-over prod --from billing --service payments --wait`,
		Args:    oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			if req.GetFrom() == "" {
				return cli.Usagef("give the service's former name with --from")
			}
			handovers, err := cli.Service(env, slipwayv1connect.NewHandoverServiceClient)
			if err != nil {
				return err
			}
			req.Service, err = serviceview.DefaultService(ctx, req.GetService())
			if err != nil {
				return err
			}
			req.Environment = args[0]
			req.Tenant = env.Tenant
			err = env.Confirm(ctx, fmt.Sprintf("stop %s in %s, and give its data and host names to %s", req.GetFrom(), args[0], req.GetService()))
			if err != nil {
				return err
			}
			res, err := handovers.HandOverService(ctx, &req)
			if err != nil {
				return err
			}
			return promotionview.Report(ctx, env, res.GetPromotion(), wait)
		},
	}
	serviceview.ServiceFlag(cmd, &req.Service)
	f := cmd.Flags()
	f.StringVar(&req.From, "from", "", "the service's former `NAME`")
	f.StringVarP(&req.Reason, "reason", "m", "", "record `TEXT` in the audit log")
	f.BoolVar(&req.Force, "force", false, "stop the former name although other services call it")
	f.BoolVar(&wait, "wait", false, "wait until the service runs under its new name")
	return cmd
}

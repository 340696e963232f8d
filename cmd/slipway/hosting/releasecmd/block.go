package releasecmd

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func blockCommand(env *cli.Env) *cobra.Command {
	var req pb.BlockReleaseRequest
	cmd := &cobra.Command{
		Use:   "block RELEASE",
		Short: "Stop a release from being deployed to any environment",
		Long: `Block a release and every other release of the same digest in the tenant. Its rollouts stop,
and no promotion or rollback deploys it. Environments that already run it keep running it.`,
		Example: `  slipway release block r12 --reason "corrupts invoices"`,
		Args:    cli.Exactly(1, "a release, such as r12"),
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := promotionview.Client(env)
			if err != nil {
				return err
			}
			req.Release, req.Tenant = args[0], env.Tenant
			if req.Service, err = serviceview.DefaultService(cmd.Context(), req.GetService()); err != nil {
				return err
			}
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_BlockRelease{BlockRelease: &req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			res, err := client.BlockRelease(cmd.Context(), &req)
			if err != nil {
				return err
			}
			text := fmt.Sprintf("blocked %s %s", res.GetService(), res.GetRelease())
			if running := res.GetEnvironments(); len(running) > 0 {
				text += "; it still runs in " + strings.Join(running, ", ") + ": see `slipway rollback`"
			}
			return env.Print(res, res.GetRelease(), env.Line("%s", text))
		},
	}
	cmd.Flags().StringVarP(&req.Reason, "reason", "m", "", "why the release must not ship, as `TEXT` (required)")
	serviceview.ServiceFlag(cmd, &req.Service)
	return previewview.WithDryRun(cmd)
}

func unblockCommand(env *cli.Env) *cobra.Command {
	var req pb.UnblockReleaseRequest
	cmd := &cobra.Command{
		Use:   "unblock RELEASE",
		Short: "Allow a blocked release to be deployed again",
		Long:  "Lift the blocks of a release and its digest. This needs the role of the user who set them, or a higher one.",
		Args:  cli.Exactly(1, "a release, such as r12"),
		RunE: func(cmd *cobra.Command, args []string) error {
			client, err := promotionview.Client(env)
			if err != nil {
				return err
			}
			req.Release, req.Tenant = args[0], env.Tenant
			if req.Service, err = serviceview.DefaultService(cmd.Context(), req.GetService()); err != nil {
				return err
			}
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_UnblockRelease{UnblockRelease: &req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			res, err := client.UnblockRelease(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return env.Print(res, res.GetRelease(), env.Line("unblocked %s %s", res.GetService(), res.GetRelease()))
		},
	}
	cmd.Flags().StringVarP(&req.Reason, "reason", "m", "", "`TEXT` for the audit log")
	serviceview.ServiceFlag(cmd, &req.Service)
	return previewview.WithDryRun(cmd)
}

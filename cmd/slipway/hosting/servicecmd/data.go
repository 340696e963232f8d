package servicecmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
)

func moveCommand(env *cli.Env) *cobra.Command {
	var t target
	var to string
	var detach bool
	cmd := &cobra.Command{
		Use:   "move ENV",
		Short: "Move a service's volumes and databases to another host",
		Long: `Copy the volumes while the service runs, then stop its instance, copy the rest and start it
on the other host. No write is lost. If a move fails, the instance continues where it was.
The old volumes are kept for 7 days. To move only a database, pass --service SERVICE--RESOURCE.`,
		Example: `  slipway service move prod --to host-2`,
		Args:    oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := t.resolve(cmd.Context(), env, args[0]); err != nil {
				return err
			}
			req := &pb.MoveServiceRequest{Environment: t.environment, Service: t.service, Tenant: t.tenant, Agent: to, IdempotencyKey: id.New()}
			return move(cmd.Context(), env, req, detach)
		},
	}
	serviceview.ServiceFlag(cmd, &t.service)
	cmd.Flags().StringVar(&to, "to", "", "move to this `AGENT` (default: the host with the most free memory)")
	cmd.Flags().BoolVar(&detach, "detach", false, "return as soon as the move has started")
	return cmd
}

func move(ctx context.Context, env *cli.Env, req *pb.MoveServiceRequest, detach bool) error {
	backups, err := cli.Service(env, slipwayv1connect.NewBackupServiceClient)
	if err != nil {
		return err
	}
	volumes, err := cli.Service(env, slipwayv1connect.NewVolumeServiceClient)
	if err != nil {
		return err
	}
	res, err := volumes.MoveService(ctx, req)
	if err != nil {
		return promotionview.Refusal(err)
	}
	var failures error
	for i := 0; i < len(res.GetMoves()) && !detach; i++ {
		res.Moves[i], err = serviceview.FollowTransfer(ctx, env, backups, res.Moves[i])
		if err != nil {
			return err
		}
		failures = errors.Join(failures, serviceview.TransferFailure(res.Moves[i]))
	}
	err = cli.PrintList(env, res, res.GetMoves(), (*pb.Backup).GetId, func() error {
		for _, m := range res.GetMoves() {
			fmt.Fprintf(env.Out, "%s: %s\n", serviceview.TransferTitle(m), m.GetState())
		}
		if len(res.GetMoves()) == 0 {
			fmt.Fprintf(env.Out, "the volumes are already on agent %s\n", req.GetAgent())
		}
		return nil
	})
	return errors.Join(failures, err)
}

func rotatePasswordCommand(env *cli.Env) *cobra.Command {
	var t target
	var wait bool
	cmd := &cobra.Command{
		Use:   "rotate-password ENV RESOURCE",
		Short: "Replace the password of a service's database",
		Long: `Generate a new password for a postgres or redis resource. The database keeps running
and keeps its open connections. The service then restarts with the new password. Its old
instances cannot open new connections until they are replaced.`,
		Example: `  slipway service rotate-password prod db --wait`,
		Args:    cli.Exactly(2, "an environment and the name of a resource"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			hosting, err := t.resolve(ctx, env, args[0])
			if err != nil {
				return err
			}
			volumes, err := cli.Service(env, slipwayv1connect.NewVolumeServiceClient)
			if err != nil {
				return err
			}
			res, err := volumes.RotateDatabasePassword(ctx, &pb.RotateDatabasePasswordRequest{
				Environment: t.environment, Service: t.service, Tenant: t.tenant, Resource: args[1], IdempotencyKey: id.New(),
			})
			if err != nil {
				return promotionview.Refusal(err)
			}
			restart, err := hosting.GetDeployment(ctx, &pb.GetDeploymentRequest{
				Environment: t.environment, Service: t.service, Tenant: t.tenant, Number: res.GetDeployment(),
			})
			if err != nil {
				return err
			}
			return serviceview.Report(ctx, env, restart.GetDeployment(), wait)
		},
	}
	serviceview.ServiceFlag(cmd, &t.service)
	cmd.Flags().BoolVar(&wait, "wait", false, "show the rollout's progress, and exit with an error unless it succeeds")
	return cmd
}

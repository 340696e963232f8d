package volumecmd

import (
	"context"
	"fmt"
	"path"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func undoCommand(env *cli.Env) *cobra.Command {
	var detach bool
	cmd := &cobra.Command{
		Use:   "undo ENV/SERVICE/NAME",
		Short: "Swap a volume with the copy that it replaced",
		Long: `Put back the volume that the last restore, move, upgrade or undo replaced, and restart the
instance. To choose another retained copy, name it as "slipway volume ls" does. If the copy is
on another host, the service's other volumes return to their copies there too.

The present volume, with all writes since, is kept for 7 days, so a second undo returns to it.
The command asks for confirmation unless you pass --yes.`,
		Example: `  slipway volume undo prod/shop--db/data`,
		Args:    oneVolume,
		RunE: func(cmd *cobra.Command, args []string) error {
			volumes, err := cli.Service(env, slipwayv1connect.NewVolumeServiceClient)
			if err != nil {
				return err
			}
			if err := env.Confirm(cmd.Context(), "swap volume "+args[0]+" with its retained copy, which lacks all later writes"); err != nil {
				return err
			}
			req := &pb.UndoVolumeRequest{Tenant: env.Tenant, Volume: args[0], Confirm: args[0], IdempotencyKey: id.New()}
			res, err := volumes.UndoVolume(cmd.Context(), req)
			if err != nil {
				return err
			}
			if !detach {
				if err := awaitInstance(cmd.Context(), env, res.GetVolume()); err != nil {
					return err
				}
			}
			return env.Print(res, res.GetVolume(), env.Line("volume %s is now the retained copy on agent %s", res.GetVolume(), res.GetAgent()))
		},
	}
	cmd.Flags().BoolVar(&detach, "detach", false, "return before the instance has restarted")
	return cmd
}

// maxRestarts is how often an instance may exit before awaitInstance gives up.
const maxRestarts = 3

// awaitInstance waits until the service of a volume that was swapped runs again, so that the next command reaches the right data.
func awaitInstance(ctx context.Context, env *cli.Env, volume string) error {
	hosting, err := serviceview.Hosting(env)
	if err != nil {
		return err
	}
	key := service.ParseKey(path.Dir(volume))
	req := &pb.GetServiceRequest{Tenant: env.Tenant, Environment: key.Environment, Service: key.Service, WaitSeconds: serviceview.PollSeconds}
	ctx, progress := serviceview.NewProgress(ctx, env)
	for began := time.Now(); ; {
		res, err := hosting.GetService(ctx, req)
		if ci.KindOf(err) == ci.NotFound { // the service is removed
			return nil
		}
		s := res.GetService()
		if err != nil || s.GetHealthy() >= s.GetReplicas() || s.GetCurrent() == nil {
			return err
		}
		fails := slices.ContainsFunc(s.GetInstances(), func(in *pb.ServiceInstance) bool {
			replica := in.GetRole() == "replica" && in.GetProcess() == ""
			return replica && (in.GetState() == "failed" || in.GetRestarts() >= maxRestarts)
		})
		if fails || time.Since(began) > serviceview.StartLimit {
			return &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("the copy is in place, but %s does not start on it; another undo swaps back: %s",
				key, serviceview.Lines(s.GetMessage()))}
		}
		progress.Print("the copy is in place; waiting for the instance to start")
		req.Version = res.GetVersion()
	}
}

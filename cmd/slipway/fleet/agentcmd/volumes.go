package agentcmd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// volumesOn returns the volumes on an agent that the caller may see.
func volumesOn(ctx context.Context, env *cli.Env, a *pb.Agent) ([]*pb.Volume, error) {
	hosting, err := serviceview.Hosting(env)
	if err != nil {
		return nil, err
	}
	res, err := hosting.ListVolumes(ctx, &pb.ListVolumesRequest{})
	return slices.DeleteFunc(res.GetVolumes(), func(v *pb.Volume) bool { return v.GetAgentId() != a.GetId() }), err
}

// withData names the volumes that are not copies.
func withData(volumes []*pb.Volume) string {
	var paths []string
	for _, v := range volumes {
		if serviceview.HoldsData(v) {
			paths = append(paths, serviceview.VolumePath(v))
		}
	}
	return strings.Join(paths, ", ")
}

// awaitMoves waits until an agent's volumes have left and their services run elsewhere, or until the rest cannot move.
func awaitMoves(ctx context.Context, env *cli.Env, a *pb.Agent) error {
	cl, err := env.Client()
	if err != nil {
		return err
	}
	ctx, progress := serviceview.NewProgress(ctx, env)
	for {
		res, err := cl.Admin().GetAgent(ctx, &pb.GetAgentRequest{Agent: a.GetId()})
		if err != nil {
			return err
		}
		if !res.GetAgent().GetDrain().GetMoveData() {
			return fmt.Errorf("the volumes of agent %s no longer move: a user changed its drain", a.GetName())
		}
		volumes, err := volumesOn(ctx, env, a)
		if err != nil {
			return err
		}
		var moving, blocked []string
		for _, v := range volumes {
			line := strings.TrimSpace(serviceview.VolumePath(v) + " " + render.OneLine(v.GetMessage()))
			if v.GetMoveBlocked() {
				blocked = append(blocked, line)
			} else if serviceview.HoldsData(v) || v.GetState() == "fallback" {
				moving = append(moving, line)
			}
		}
		switch {
		case len(moving) > 0:
			progress.Print(fmt.Sprintf("%s left; %s", render.Count(len(moving)+len(blocked), "volume"), moving[0]))
		case len(blocked) > 0:
			return &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("agent %s still has data:\n  %s", a.GetName(), strings.Join(blocked, "\n  "))}
		default:
			return nil
		}
		if !retry.Pause(ctx, drainPoll) {
			return ctx.Err()
		}
	}
}

// confirmRemoval names the volumes of an agent, and asks if there is a terminal. The removal deletes none of them.
func confirmRemoval(cmd *cobra.Command, env *cli.Env, name string, change *pb.PreviewChangeRequest) error {
	ctx := cmd.Context()
	cl, err := env.Client()
	if err != nil {
		return err
	}
	res, err := cl.Admin().GetAgent(ctx, &pb.GetAgentRequest{Agent: name})
	if ci.KindOf(err) == ci.NotFound { // a node that has never run can be removed too
		return nil
	}
	if err != nil {
		return err
	}
	volumes, err := volumesOn(ctx, env, res.GetAgent())
	if err != nil || withData(volumes) == "" {
		return err
	}
	fmt.Fprintln(env.Err, "warning: the services of these volumes are down until the host joins again or they are restored:")
	for _, v := range volumes {
		backup := "no backup"
		if v.GetRecoveryPoint() != nil {
			backup = "backed up until " + v.GetRecoveryPoint().AsTime().Format("2006-01-02 15:04 UTC")
		}
		if serviceview.HoldsData(v) {
			fmt.Fprintf(env.Err, "  %s (%s)\n", serviceview.VolumePath(v), backup)
		}
	}
	if in, ok := env.In.(*os.File); !ok || !render.IsTerminal(in) {
		return nil
	}
	return previewview.Confirm(cmd, env, change, "remove agent "+name+" without `slipway agent drain --move-data`")
}

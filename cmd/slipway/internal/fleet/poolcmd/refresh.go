package poolcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/render"
	"github.com/slipway-ci/slipway/internal/base/retry"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/id"
)

func refreshCommand(env *cli.Env) *cobra.Command {
	var req pb.RefreshPoolRequest
	var wait bool
	cmd := &cobra.Command{
		Use:   "refresh POOL",
		Short: "Replace the hosts of a pool that scales",
		Long: `Drain and replace the present hosts of a pool's groups, a quarter at a time, for example
after you change the machine image. Running steps finish, and services move first.
The refresh pauses while new hosts fail to start.`,
		Example: `  slipway pool refresh builders --wait`,
		Args:    cli.Exactly(1, "a pool"),
		RunE: func(cmd *cobra.Command, args []string) error {
			scaling, err := cli.Service(env, slipwayv1connect.NewScalingServiceClient)
			if err != nil {
				return err
			}
			req.Pool = args[0]
			req.IdempotencyKey = id.New()
			res, err := scaling.RefreshPool(cmd.Context(), &req)
			if err != nil {
				return err
			}
			verb := "is replacing"
			if wait {
				verb = "has retired"
			}
			var lines []string
			for _, g := range res.GetGroups() {
				lines = append(lines, fmt.Sprintf("group %s %s %s", groupName(g), verb, render.Count(len(outdatedHosts(g)), "host")))
			}
			if wait {
				res.Groups, err = awaitRefresh(cmd.Context(), env, &req)
				if err != nil {
					return err
				}
			}
			return env.Print(res, req.GetPool(), env.Line("%s", strings.Join(lines, "\n")))
		},
	}
	cmd.Flags().StringVar(&req.Group, "group", "", "refresh only this `GROUP`")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the old hosts have stopped")
	return cmd
}

func outdatedHosts(g *pb.ScaleGroup) []*pb.ScaledHost {
	return slices.DeleteFunc(slices.Clone(g.GetHosts()), func(h *pb.ScaledHost) bool { return !h.GetOutdated() })
}

// awaitRefresh returns the refreshed groups once they have no outdated host.
func awaitRefresh(ctx context.Context, env *cli.Env, req *pb.RefreshPoolRequest) ([]*pb.ScaleGroup, error) {
	fleet, err := cli.Service(env, slipwayv1connect.NewFleetServiceClient)
	if err != nil {
		return nil, err
	}
	shown := ""
	for {
		res, err := fleet.GetPoolScaling(ctx, &pb.GetPoolScalingRequest{Pool: req.GetPool()})
		if err != nil {
			return nil, err
		}
		groups := slices.DeleteFunc(res.GetGroups(), func(g *pb.ScaleGroup) bool { return g.GetName() != cmp.Or(req.GetGroup(), g.GetName()) })
		progress := ""
		for _, g := range groups {
			hosts := outdatedHosts(g)
			if len(hosts) > 0 {
				progress += fmt.Sprintf("Waiting for %s of group %s%s\n", render.Count(len(hosts), "old host"), groupName(g), describeObstacles(g, hosts))
			}
		}
		if progress == "" {
			return groups, nil
		}
		if progress != shown && !env.Quiet {
			fmt.Fprint(env.Err, progress)
		}
		shown = progress
		if !retry.Pause(ctx, time.Second) {
			return nil, ctx.Err()
		}
	}
}

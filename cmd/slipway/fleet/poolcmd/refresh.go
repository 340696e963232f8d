package poolcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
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
				res.Groups, err = awaitRefresh(cmd.Context(), env, &req, res.GetGroups())
				if err != nil {
					return err
				}
			}
			return env.Print(res, req.GetPool(), env.Line("%s", strings.Join(lines, "\n")))
		},
	}
	cmd.Flags().StringVar(&req.Group, "group", "", "refresh only this `GROUP`")
	cmd.Flags().BoolVar(&wait, "wait", false, "wait until the old hosts have stopped; fail if no replacement works")
	return cmd
}

func outdatedHosts(g *pb.ScaleGroup) []*pb.ScaledHost {
	return slices.DeleteFunc(slices.Clone(g.GetHosts()), func(h *pb.ScaledHost) bool { return !h.GetOutdated() })
}

// newHostWorks reports whether a host from after the refresh runs a step, or has a healthy agent.
func newHostWorks(ctx context.Context, env *cli.Env, g *pb.ScaleGroup) (bool, error) {
	cl, err := env.Client()
	if err != nil {
		return false, err
	}
	for _, h := range g.GetHosts() {
		if h.GetOutdated() || h.GetAgent() == "" {
			continue
		}
		res, err := cl.Admin().GetAgent(ctx, &pb.GetAgentRequest{Agent: h.GetAgent()})
		if err != nil && ci.KindOf(err) != ci.NotFound {
			return false, err
		}
		a := res.GetAgent()
		healthy := a.GetState() == "ready" && a.GetHealth() == nil && a.GetRefuses() == ""
		if healthy || h.GetSteps() > 0 {
			return true, nil
		}
	}
	return false, nil
}

func lastFailure(g *pb.ScaleGroup) time.Time {
	for _, d := range g.GetDecisions() {
		if d.GetFailed() {
			return d.GetAt().AsTime()
		}
	}
	return time.Time{}
}

// refreshProgress returns what a group's refresh waits for, or "". It returns an error if the group
// needs a new host, has failed since the refresh, and has none that works or is starting.
func refreshProgress(g *pb.ScaleGroup, before []*pb.ScaleGroup, works bool) (string, error) {
	settings := g.GetSettings()
	needsHost := settings.GetMin() > 0 || settings.GetSpare() > 0 || g.GetWaitingSteps() > 0
	lacksHost := needsHost && !works && settings.GetMax() > 0 && !g.GetRemoving()
	starting := slices.ContainsFunc(g.GetHosts(), func(h *pb.ScaledHost) bool { return h.GetState() == "starting" })
	failed := slices.ContainsFunc(before, func(b *pb.ScaleGroup) bool {
		return b.GetName() == g.GetName() && lastFailure(g).After(lastFailure(b))
	})
	old := outdatedHosts(g)
	switch {
	case lacksHost && failed && !starting && g.GetProblem() != "":
		return "", fmt.Errorf("group %s has no working new host: %s; it keeps trying, see `slipway pool show %s`",
			groupName(g), render.OneLine(g.GetProblem()), g.GetPool())
	case len(old) > 0:
		return fmt.Sprintf("Waiting for %s of group %s%s\n", render.Count(len(old), "old host"), groupName(g), describeObstacles(g, old)), nil
	case lacksHost:
		return fmt.Sprintf("Waiting for a new host of group %s%s\n", groupName(g), describeObstacles(g, g.GetHosts())), nil
	}
	return "", nil
}

// awaitRefresh returns the refreshed groups once they have no outdated host, and a working one if they need any.
func awaitRefresh(ctx context.Context, env *cli.Env, req *pb.RefreshPoolRequest, before []*pb.ScaleGroup) ([]*pb.ScaleGroup, error) {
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
			works, err := newHostWorks(ctx, env, g)
			if err != nil {
				return nil, err
			}
			pending, err := refreshProgress(g, before, works)
			if err != nil {
				return nil, err
			}
			progress += pending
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

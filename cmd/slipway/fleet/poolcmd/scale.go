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
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/spec"
)

type scaleFlags struct {
	group, command, asg, role, region, memory string
	min, max, spare, slots                    int32
	cpus                                      float64
	idle, joinTimeout                         time.Duration
	queues, tags                              []string
	singleUse, clearTags                      bool
}

func scaleCommand(env *cli.Env) *cobra.Command {
	var o scaleFlags
	cmd := &cobra.Command{
		Use:   "scale POOL",
		Short: "Let a pool start and stop hosts as its queue requires",
		Long: `Create a group of equal hosts in a pool, or change one. A new group needs --max and a
driver: --asg or --command. For an existing group, only the given flags change; --queue
and --tag replace the whole list. See "slipway docs operate/autoscaling".

The command also ends a group's backoff, so run it after you repair a driver. After you
change the machine image, use slipway pool refresh.`,
		Example: `  slipway pool scale builders --asg ci-builders --max 50 --idle 5m --slots 4 --cpus 8 --memory 16Gi
  slipway pool scale builders --group big --command libvirt --max 3 --queue big --slots 1 --single-use`,
		Args: cli.Exactly(1, "a pool"),
		RunE: func(cmd *cobra.Command, args []string) error {
			settings, err := o.settings(cmd)
			if err != nil {
				return err
			}
			fleet, err := cli.Service(env, slipwayv1connect.NewFleetServiceClient)
			if err != nil {
				return err
			}
			res, err := fleet.ScalePool(cmd.Context(), &pb.ScalePoolRequest{Pool: args[0], Group: o.group, Settings: settings, ClearTags: o.clearTags})
			if err != nil {
				return err
			}
			return env.Print(res.GetGroup(), groupName(res.GetGroup()), env.Line("%s", describeSettings(res.GetGroup())))
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.group, "group", "", "name of the `GROUP` within the pool (default \"default\" or, without a driver flag, the only one)")
	f.StringVar(&o.command, "command", "", "start hosts with the program `NAME` in scalers/ of the coordinators' data directory")
	f.StringVar(&o.asg, "asg", "", "start hosts with the Auto Scaling group `NAME`")
	f.StringVar(&o.role, "aws-role", "", "assume the role `ARN` for --asg (default the coordinators' credentials)")
	f.StringVar(&o.region, "aws-region", "", "the `REGION` of --asg (default the bucket's)")
	f.Int32Var(&o.min, "min", 0, "keep at least `N` hosts")
	f.Int32Var(&o.max, "max", 0, "have at most `N` hosts, including those that start or stop")
	f.Int32Var(&o.spare, "spare", 0, "keep `N` idle hosts ready")
	f.DurationVar(&o.idle, "idle", 5*time.Minute, "stop a host that has been idle for `DURATION`")
	f.DurationVar(&o.joinTimeout, "join-timeout", 10*time.Minute, "replace a host that has not joined after `DURATION`")
	f.Int32Var(&o.slots, "slots", 0, "run `N` steps concurrently on each host (default the agent's own number)")
	f.Float64Var(&o.cpus, "cpus", 0, "each host has `N` CPUs for steps (default all that it has)")
	f.StringVar(&o.memory, "memory", "", "each host has `SIZE` of memory for steps, such as 16Gi (default all that it has)")
	f.StringSliceVar(&o.queues, "queue", nil, "the hosts take steps from `QUEUE` (repeatable; default \"default\")")
	f.StringArrayVar(&o.tags, "tag", nil, "the hosts have the tag `KEY=VALUE` (repeatable)")
	f.BoolVar(&o.clearTags, "clear-tags", false, "remove the group's tags")
	f.BoolVar(&o.singleUse, "single-use", false, "give each step a new host, and destroy it afterwards")
	return cmd
}

// settings returns the flags that the user has given.
func (o *scaleFlags) settings(cmd *cobra.Command) (*pb.ScaleSettings, error) {
	tags, err := cli.Pairs("--tag", o.tags)
	if err != nil {
		return nil, err
	}
	var memory int64
	if o.memory != "" && o.memory != "0" {
		memory, err = spec.ParseSize(o.memory)
		if err != nil {
			return nil, cli.Usagef("cannot use --memory %q: it must look like 512Mi or 16Gi", o.memory)
		}
	}
	return &pb.ScaleSettings{
		Command:            given(cmd, "command", o.command),
		Asg:                given(cmd, "asg", o.asg),
		AwsRole:            given(cmd, "aws-role", o.role),
		AwsRegion:          given(cmd, "aws-region", o.region),
		Min:                given(cmd, "min", o.min),
		Max:                given(cmd, "max", o.max),
		Spare:              given(cmd, "spare", o.spare),
		IdleSeconds:        given(cmd, "idle", o.idle.Seconds()),
		JoinTimeoutSeconds: given(cmd, "join-timeout", o.joinTimeout.Seconds()),
		SingleUse:          given(cmd, "single-use", o.singleUse),
		Slots:              given(cmd, "slots", o.slots),
		Cpus:               given(cmd, "cpus", o.cpus),
		Memory:             given(cmd, "memory", float64(memory)),
		Queues:             o.queues,
		Tags:               tags,
	}, nil
}

func given[T any](cmd *cobra.Command, flag string, value T) *T {
	if !cmd.Flags().Changed(flag) {
		return nil
	}
	return &value
}

func unscaleCommand(env *cli.Env) *cobra.Command {
	var req pb.UnscalePoolRequest
	var detach bool
	cmd := &cobra.Command{
		Use:   "unscale POOL",
		Short: "Stop the hosts of a group, and remove the group",
		Long: `Drain the hosts of a group, stop each when its work has ended, and then remove the
group. The command waits for that; the removal continues if you interrupt it.`,
		Args: cli.Exactly(1, "a pool"),
		RunE: func(cmd *cobra.Command, args []string) error {
			fleet, err := cli.Service(env, slipwayv1connect.NewFleetServiceClient)
			if err != nil {
				return err
			}
			req.Pool = args[0]
			res, err := fleet.UnscalePool(cmd.Context(), &req)
			if err != nil {
				return err
			}
			req.Group = res.GetGroup()
			name := req.GetPool() + "/" + req.GetGroup()
			if req.GetAbandon() && len(res.GetHosts()) > 0 {
				fmt.Fprintf(env.Err, "These machines may remain, and you must delete them: %s\n", strings.Join(res.GetHosts(), " "))
			}
			if detach {
				return env.Print(res, name, env.Line("group %s is being removed", name))
			}
			err = awaitRemoval(cmd.Context(), env, fleet, &req)
			if err != nil {
				return err
			}
			return env.Print(res, name, env.Line("group %s is removed", name))
		},
	}
	cmd.Flags().StringVar(&req.Group, "group", "", "name of the `GROUP` within the pool (default the only one, or \"default\")")
	cmd.Flags().BoolVar(&req.Abandon, "abandon", false, "forget each drained host even if the driver cannot stop it")
	cmd.Flags().BoolVar(&detach, "detach", false, "do not wait for the hosts to stop")
	return cmd
}

func awaitRemoval(ctx context.Context, env *cli.Env, fleet slipwayv1connect.FleetServiceClient, req *pb.UnscalePoolRequest) error {
	shown := ""
	for {
		res, err := fleet.GetPoolScaling(ctx, &pb.GetPoolScalingRequest{})
		if err != nil {
			return err
		}
		i := slices.IndexFunc(res.GetGroups(), func(g *pb.ScaleGroup) bool { return g.GetPool() == req.GetPool() && g.GetName() == req.GetGroup() })
		if i < 0 {
			return nil
		}
		g := res.GetGroups()[i]
		if !g.GetRemoving() {
			return fmt.Errorf("the removal of group %s was canceled by `slipway pool scale`", groupName(g))
		}
		progress := "Waiting for " + describeLoad(g) + describeObstacles(g, g.GetHosts())
		if progress != shown && !env.Quiet {
			fmt.Fprintln(env.Err, progress)
		}
		shown = progress
		if !retry.Pause(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// describeObstacles returns a line for the group's problem, and for each of the first hosts that a command waits for.
func describeObstacles(g *pb.ScaleGroup, hosts []*pb.ScaledHost) string {
	const shownHosts = 5
	text := ""
	if g.GetProblem() != "" {
		text = "\n  problem: " + render.OneLine(g.GetProblem())
	}
	for _, h := range hosts[:min(len(hosts), shownHosts)] {
		detail := h.GetDetail()
		if h.GetSteps() > 0 {
			detail = "it runs " + render.Count(h.GetSteps(), "step")
		}
		if detail != "" {
			text += "\n  " + render.OneLine(fmt.Sprintf("%s is %s: %s", cmp.Or(h.GetMachine(), h.GetId()), h.GetState(), detail))
		}
	}
	return text
}

package agentcmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// upgradeOptions are the flags of `slipway agent upgrade`.
type upgradeOptions struct {
	req                  pb.UpgradeAgentsRequest
	status, cancel, wait bool
	binaries             []string
}

func upgradeCommand(env *cli.Env) *cobra.Command {
	var o upgradeOptions
	cmd := &cobra.Command{
		Use:   "upgrade [AGENT...]",
		Short: "Upgrade agents to the coordinators' version",
		Long: `Roll out the leader's binary to all agents, to one pool, or to the named agents. Each
agent downloads the binary from a coordinator, tests it and switches to it without
interrupting its steps. See "slipway docs operate/upgrade#3-upgrade-the-agents".

Agents of another platform than the leader's need --binary, and are skipped and listed
without it. The cluster keeps that binary, and also installs new hosts with it.

An agent on which the new binary does not start rolls back and counts as failed. The
rollout halts when --max-failures agents have failed.`,
		Example: `  slipway agent upgrade --max-parallel 25% --wait
  slipway agent upgrade --binary arm64/slipway --wait
  slipway agent upgrade --status`,
		Args: cobra.ArbitraryArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			o.req.Agents = args
			if o.status && o.cancel {
				return cli.Usagef("--status and --cancel cannot be used together")
			}
			if (o.status || o.cancel) && (len(args) > 0 || cmd.Flags().Changed("pool")) {
				return cli.Usagef("--status and --cancel apply to the current upgrade, and take no agents")
			}
			if (o.status || o.cancel) && len(o.binaries) > 0 {
				return cli.Usagef("--binary starts an upgrade, and cannot be used with --status or --cancel")
			}
			return upgradeAgents(cmd.Context(), env, &o)
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.req.Pool, "pool", "", "upgrade only the agents of `POOL`")
	f.StringVar(&o.req.MaxParallel, "max-parallel", "10%", "upgrade at most `N` agents concurrently, as a number or a percentage")
	f.Int32Var(&o.req.MaxFailures, "max-failures", 1, "halt the rollout after `N` agents have failed")
	f.StringVar(&o.req.Version, "to", "", "refuse unless the agents would get this `VERSION`")
	f.StringArrayVar(&o.binaries, "binary", nil, "give `FILE`, the leader's version for another platform, to the agents of that platform (repeatable)")
	f.BoolVar(&o.wait, "wait", false, "wait for the rollout to finish, and fail if it halts; also works with --status")
	f.BoolVar(&o.status, "status", false, "show the latest rollout instead of starting one")
	f.BoolVar(&o.cancel, "cancel", false, "cancel the rollout; agents that are already upgrading continue")
	return cmd
}

func upgradeAgents(ctx context.Context, env *cli.Env, o *upgradeOptions) error {
	cl, err := env.Client()
	if err != nil {
		return err
	}
	var u *pb.Upgrade
	switch {
	case o.status:
		var res *pb.GetUpgradeResponse
		res, err = cl.Admin().GetUpgrade(ctx, &pb.GetUpgradeRequest{})
		u = res.GetUpgrade()
	case o.cancel:
		var res *pb.CancelUpgradeResponse
		res, err = cl.Admin().CancelUpgrade(ctx, &pb.CancelUpgradeRequest{IdempotencyKey: id.New()})
		u = res.GetUpgrade()
	default:
		u, err = startUpgrade(ctx, env, cl, o)
	}
	if err == nil && o.wait {
		u, err = upgraded(ctx, env, cl, u)
	}
	if err != nil {
		return err
	}
	if err := env.Print(u, u.GetId(), func() error { return showUpgrade(env, u) }); err != nil {
		return err
	}
	if o.wait && u.GetState() == string(ci.UpgradeHalted) {
		return ci.Errorf(ci.Conflict, "the upgrade to %s has halted: %s", u.GetVersion(), u.GetReason())
	}
	return nil
}

func startUpgrade(ctx context.Context, env *cli.Env, cl *slipway.Client, o *upgradeOptions) (*pb.Upgrade, error) {
	for _, file := range o.binaries {
		sum, err := uploadBinary(ctx, env, cl, file)
		if err != nil {
			return nil, fmt.Errorf("cannot upload %s: %w", file, err)
		}
		o.req.Binaries = append(o.req.Binaries, sum)
	}
	o.req.IdempotencyKey = id.New()
	res, err := cl.Admin().UpgradeAgents(ctx, &o.req)
	return res.GetUpgrade(), err
}

// upgraded waits until no agent is being upgraded any more, nor will be.
func upgraded(ctx context.Context, env *cli.Env, cl *slipway.Client, u *pb.Upgrade) (*pb.Upgrade, error) {
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	tell := func(err error) { fmt.Fprintf(env.Err, "waiting for the server: %v\n", err) }
	said := ""
	for u.GetState() == string(ci.UpgradeRunning) || countUpgrades(u, ci.AgentUpgrading) > 0 {
		if now := upgradeText(u); now != said && !env.Quiet {
			fmt.Fprintln(env.Err, now)
			said = now
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-tick.C:
		}
		res, err := cl.Admin().GetUpgrade(slipway.Patiently(ctx, tell), &pb.GetUpgradeRequest{})
		if err != nil {
			return nil, err
		}
		if res.GetUpgrade().GetId() != u.GetId() {
			return nil, ci.Errorf(ci.Conflict, "another upgrade has started: slipway agent upgrade --status")
		}
		u = res.GetUpgrade()
	}
	return u, nil
}

func countUpgrades(u *pb.Upgrade, state ci.AgentUpgradeState) (n int) {
	for _, a := range u.GetAgents() {
		if a.GetState() == string(state) {
			n++
		}
	}
	return n
}

func upgradeText(u *pb.Upgrade) string {
	text := fmt.Sprintf("upgrade to %s %s: %d of %d agents are upgraded", u.GetVersion(), u.GetState(), countUpgrades(u, ci.AgentUpgraded), len(u.GetAgents()))
	for _, s := range []ci.AgentUpgradeState{ci.AgentUpgrading, ci.AgentFailed, ci.AgentAway} {
		if n := countUpgrades(u, s); n > 0 {
			text += fmt.Sprintf(", %d %s", n, s)
		}
	}
	return text
}

func showUpgrade(env *cli.Env, u *pb.Upgrade) error {
	st := env.Style(env.Out)
	fmt.Fprintf(env.Out, "%s\n", upgradeText(u))
	if u.GetReason() != "" {
		fmt.Fprintf(env.Out, "halted: %s\n", render.OneLine(u.GetReason()))
	}
	var rows [][]string
	for _, a := range u.GetAgents() {
		rows = append(rows, []string{a.GetName(), a.GetFrom(), st.State(a.GetState()), cmp.Or(render.OneLine(a.GetReason()), "-")})
	}
	return render.Table(env.Out, []string{"AGENT", "FROM", "STATE", "WHY"}, rows)
}

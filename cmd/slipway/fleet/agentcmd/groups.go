package agentcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
)

// selection holds the flags that select a group of agents.
type selection struct {
	pools []string // at most one is valid
	zones []string // likewise
	tags  []string
}

func (s *selection) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringArrayVar(&s.pools, "pool", nil, "select the agents of this `POOL`")
	f.StringArrayVar(&s.zones, "zone", nil, "select the agents in this `ZONE`")
	f.StringArrayVar(&s.tags, "tag", nil, "select the agents with the tag `KEY=VALUE`; repeatable")
}

// isGroup reports whether any of the flags is set.
func (s *selection) isGroup() bool { return len(s.pools)+len(s.zones)+len(s.tags) > 0 }

// oneValue refuses a repeated flag, and an empty value, as from an unset shell variable. Either would
// select other agents than the user means.
func oneValue(flag string, values []string) (string, error) {
	switch {
	case len(values) == 0:
		return "", nil
	case len(values) > 1:
		return "", cli.Usagef("--%s is repeated: run the command once for each %[1]s", flag)
	case values[0] == "":
		return "", cli.Usagef("--%s is empty", flag)
	default:
		return values[0], nil
	}
}

// selector combines the flags with the optional name in args.
func (s *selection) selector(cmd *cobra.Command, args []string) (*pb.AgentSelector, error) {
	pool, err := oneValue("pool", s.pools)
	if err != nil {
		return nil, err
	}
	zone, err := oneValue("zone", s.zones)
	if err != nil {
		return nil, err
	}
	tags, err := cli.Pairs("--tag", s.tags)
	if err != nil {
		return nil, err
	}
	sel := &pb.AgentSelector{Pool: pool, Zone: zone, Tags: tags}
	switch {
	case len(args) > 0 && args[0] != "":
		sel.Agent = args[0]
	case len(args) > 0 || !s.isGroup():
		return nil, cli.Usagef("%s needs an agent, or --pool, --zone or --tag", cmd.CommandPath())
	}
	return sel, nil
}

// drainGroup drains the selected agents, or only shows the plan.
func drainGroup(ctx context.Context, env *cli.Env, o *drainOptions, sel *pb.AgentSelector) error {
	fleet, err := cli.Service(env, slipwayv1connect.NewFleetServiceClient)
	if err != nil {
		return err
	}
	res, err := fleet.DrainAgents(ctx, &pb.DrainAgentsRequest{
		Selector: sel, Reason: o.reason, DeadlineSeconds: o.deadline.Seconds(), MoveData: o.moveData, DryRun: o.dryRun, IdempotencyKey: id.New(),
	})
	if err != nil {
		return err
	}
	printSkipped(env, res.GetSkipped())
	warnOfScaling(ctx, env, fleet, sel.GetPool())
	report := func() error {
		for _, a := range res.GetAgents() {
			if o.dryRun {
				fmt.Fprintf(env.Out, "would drain agent %s\n", a.GetName())
			} else {
				fmt.Fprintf(env.Out, "agent %s gets no new steps\n", a.GetName())
			}
		}
		return printPlans(env, res.GetPlans())
	}
	if !o.wait || o.dryRun {
		return cli.PrintList(env, res, res.GetAgents(), (*pb.Agent).GetName, report)
	}
	if env.Output == "table" { // a person sees the agents before the wait, and a script their state after it
		err = report()
	}
	if err != nil {
		return err
	}
	for i, a := range res.GetAgents() {
		res.Agents[i], err = awaitDrain(ctx, env, o, a)
		if err != nil {
			return err
		}
	}
	return cli.PrintList(env, res, res.GetAgents(), (*pb.Agent).GetName, env.Line("no steps run on %s", render.Count(len(res.GetAgents()), "drained agent")))
}

// warnOfScaling says that a drain does not stop a pool that scales.
func warnOfScaling(ctx context.Context, env *cli.Env, fleet slipwayv1connect.FleetServiceClient, pool string) {
	if pool == "" {
		return
	}
	res, err := fleet.GetPoolScaling(ctx, &pb.GetPoolScalingRequest{Pool: pool})
	if err != nil { // the drain has succeeded
		return
	}
	for _, g := range res.GetGroups() {
		if g.GetSettings().GetMax() > 0 && !g.GetRemoving() {
			fmt.Fprintf(env.Err, "warning: the pool still starts new hosts; to stop that: slipway pool scale %s --group %s --min 0 --spare 0 --max 0\n", pool, g.GetName())
		}
	}
}

// printPlans prints what a drain does, if it affects any work.
func printPlans(env *cli.Env, plans []*pb.DrainPlan) error {
	var rows [][]string
	for _, plan := range plans {
		for _, effect := range plan.GetEffects() {
			work := effect.GetKind() + " " + effect.GetName()
			if effect.GetName() == "" {
				work = render.Count(effect.GetCount(), effect.GetKind()) + " of other tenants"
			}
			outcome := effect.GetOutcome()
			if effect.GetDetail() != "" {
				outcome += ": " + effect.GetDetail()
			}
			rows = append(rows, []string{plan.GetAgent(), work, outcome})
		}
	}
	if len(rows) == 0 {
		return nil
	}
	return render.Table(env.Out, []string{"AGENT", "WORK", "OUTCOME"}, rows)
}

func printSkipped(env *cli.Env, skipped []string) {
	for _, line := range skipped {
		fmt.Fprintf(env.Err, "skipped %s\n", render.OneLine(line))
	}
}

func resumeGroup(ctx context.Context, env *cli.Env, sel *pb.AgentSelector) error {
	fleet, err := cli.Service(env, slipwayv1connect.NewFleetServiceClient)
	if err != nil {
		return err
	}
	res, err := fleet.ResumeAgents(ctx, &pb.ResumeAgentsRequest{Selector: sel, IdempotencyKey: id.New()})
	if err != nil {
		return err
	}
	printSkipped(env, res.GetSkipped())
	return cli.PrintList(env, res, res.GetAgents(), (*pb.Agent).GetName, func() error {
		for _, a := range res.GetAgents() {
			fmt.Fprintln(env.Out, resumed(a))
		}
		return nil
	})
}

// resumed says whether a resumed agent takes steps.
func resumed(a *pb.Agent) string {
	switch {
	case a.GetHealth() != nil:
		return fmt.Sprintf("agent %s is resumed, but still unhealthy: %s", a.GetName(), render.OneLine(a.GetHealth().GetCause()))
	case a.GetState() != "ready":
		return fmt.Sprintf("agent %s is resumed, but %s", a.GetName(), a.GetState())
	default:
		return fmt.Sprintf("agent %s takes steps", a.GetName())
	}
}

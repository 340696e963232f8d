package agentcmd

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/id"
)

type drainOptions struct {
	reason   string
	deadline time.Duration
	wait     bool
	moveData bool
	dryRun   bool
}

func drainCommand(env *cli.Env) *cobra.Command {
	var o drainOptions
	var group selection
	cmd := &cobra.Command{
		Use:   "drain [AGENT]",
		Short: "Stop assigning steps to an agent, pool, zone or tag",
		Long: `Stop assigning new steps to an agent. Running steps continue. Undo this with
"slipway agent resume".

Steps canceled at the --deadline get reason agent_shutdown and, by default, are retried
on another agent.

Services without volumes move to other hosts. Databases and other services with volumes stay,
unless you pass --move-data.

--pool, --zone and --tag select the agents that match all of them, among those that you
administer.`,
		Example: `  slipway agent drain build-1 -m "kernel upgrade" --deadline 30m --wait
  slipway agent drain host-1 --move-data --wait
  slipway agent drain --pool default --zone eu-west-1a --dry-run`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.deadline < 0 {
				return cli.Usagef("cannot drain within %s: --deadline must be more than 0", o.deadline)
			}
			sel, err := group.selector(cmd, args)
			if err != nil {
				return err
			}
			if group.isGroup() || o.dryRun {
				return drainGroup(cmd.Context(), env, &o, sel)
			}
			return runDrain(cmd.Context(), env, &o, sel.GetAgent())
		},
	}
	group.addFlags(cmd)
	f := cmd.Flags()
	f.StringVarP(&o.reason, "message", "m", "", "`REASON` to show with the agent and with the steps that wait for it")
	f.DurationVar(&o.deadline, "deadline", 0, "cancel steps that are still running after `DURATION` (default never)")
	f.BoolVar(&o.wait, "wait", false, "wait until the agent has no running steps or caches to upload, and with --move-data no volumes")
	f.BoolVar(&o.moveData, "move-data", false, "move the host's volumes and databases to other hosts")
	f.BoolVar(&o.dryRun, "dry-run", false, "show the agents and what would happen to their work")
	return cmd
}

func runDrain(ctx context.Context, env *cli.Env, o *drainOptions, name string) error {
	cl, err := env.Client()
	if err != nil {
		return err
	}
	res, err := cl.Admin().DrainAgent(ctx, &pb.DrainAgentRequest{
		Agent: name, Reason: o.reason, DeadlineSeconds: o.deadline.Seconds(), MoveData: o.moveData, IdempotencyKey: id.New(),
	})
	if err != nil {
		return err
	}
	a := res.GetAgent()
	if o.wait {
		a, err = awaitDrain(ctx, env, o, a)
		if err != nil {
			return err
		}
	}
	volumes, err := volumesOn(ctx, env, a)
	if err != nil {
		return err
	}
	data := withData(volumes)
	if data != "" && !o.moveData {
		fmt.Fprintf(env.Err, "warning: these volumes and their services stay on the host; move them with --move-data: %s\n", data)
	}
	return env.Print(a, a.GetName(), func() error {
		text := fmt.Sprintf("agent %s gets no new steps", a.GetName())
		if n := a.GetRunning(); n > 0 {
			text += fmt.Sprintf("; %d still on it, see: slipway agent show %s", n, a.GetName())
		} else if data != "" {
			text += "; it still has volumes, see: slipway agent show " + a.GetName()
		} else {
			text += ", and nothing runs there"
		}
		_, err := fmt.Fprintf(env.Out, "%s\nundo with: slipway agent resume %s\n", text, a.GetName())
		return err
	})
}

// awaitDrain implements --wait, and returns the agent as it is then.
func awaitDrain(ctx context.Context, env *cli.Env, o *drainOptions, a *pb.Agent) (*pb.Agent, error) {
	cl, err := env.Client()
	if err != nil {
		return nil, err
	}
	if o.moveData {
		err = awaitMoves(ctx, env, a)
	}
	if err != nil {
		return nil, err
	}
	return drained(ctx, env, cl, a)
}

// drainPoll is the pause between two looks at an agent that is being drained.
const drainPoll = 500 * time.Millisecond

// drained waits until nothing runs on the agent. Somebody who resumes it ends
// the wait with an error, since nothing would.
func drained(ctx context.Context, env *cli.Env, cl *slipway.Client, a *pb.Agent) (*pb.Agent, error) {
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	tell := func(err error) { fmt.Fprintf(env.Err, "waiting for the server: %v\n", err) }
	said := ""
	for {
		res, err := cl.Admin().GetAgent(slipway.Patiently(ctx, tell), &pb.GetAgentRequest{Agent: a.GetId()})
		if err != nil {
			return nil, err
		}
		a = res.GetAgent()
		var status string
		switch {
		case a.GetDrain() == nil:
			return nil, fmt.Errorf("agent %s accepts steps again: a user resumed it", a.GetName())
		case a.GetRunning() > 0:
			status = fmt.Sprintf("%d still running", a.GetRunning())
		case res.GetUploadingCaches():
			status = "uploading caches that later steps need"
		default:
			return a, nil
		}
		if status != said && !env.Quiet {
			fmt.Fprintf(env.Err, "agent %s: %s\n", a.GetName(), status)
			said = status
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-tick.C:
		}
	}
}

func resumeCommand(env *cli.Env) *cobra.Command {
	var group selection
	cmd := &cobra.Command{
		Use:   "resume [AGENT]",
		Short: "Resume assigning steps to drained or withdrawn agents",
		Long: `Resume assigning steps to an agent that was drained, or that the coordinators have withdrawn.

--pool, --zone and --tag select the agents that match all of them, among those that you
administer. That includes agents that another user has drained.`,
		Example: `  slipway agent resume build-1
  slipway agent resume --zone eu-west-1a`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			sel, err := group.selector(cmd, args)
			if err != nil {
				return err
			}
			if group.isGroup() {
				return resumeGroup(cmd.Context(), env, sel)
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			res, err := cl.Admin().ResumeAgent(cmd.Context(), &pb.ResumeAgentRequest{Agent: sel.GetAgent(), IdempotencyKey: id.New()})
			if err != nil {
				return err
			}
			a := res.GetAgent()
			return env.Print(a, a.GetName(), env.Line("%s", resumed(a)))
		},
	}
	group.addFlags(cmd)
	return cmd
}

type stopOptions struct {
	reason string
	force  bool
}

func stopCommand(env *cli.Env) *cobra.Command {
	var o stopOptions
	cmd := &cobra.Command{
		Use:   "stop AGENT",
		Short: "Drain an agent, then stop its process",
		Long: `Drain an agent and stop its process when its running steps have finished. The agent
accepts steps again after a restart.

With --force, the agent cancels its steps with reason agent_shutdown; by default they
are retried on another agent. It exits within 20 seconds, or within the longest grace
period of its steps plus 10 seconds. Unfinished uploads resume at the next start.

The agent of "slipway dev" refuses this command. Press Ctrl-C there to stop the fleet.`,
		Args: cli.Exactly(1, "an agent"),
		RunE: func(cmd *cobra.Command, args []string) error { return runStop(cmd.Context(), env, &o, args[0]) },
	}
	cmd.Flags().StringVarP(&o.reason, "message", "m", "", "`REASON` to show with the agent")
	cmd.Flags().BoolVar(&o.force, "force", false, "cancel running steps instead of waiting for them")
	return cmd
}

func runStop(ctx context.Context, env *cli.Env, o *stopOptions, name string) error {
	cl, err := env.Client()
	if err != nil {
		return err
	}
	res, err := cl.Admin().StopAgent(ctx, &pb.StopAgentRequest{Agent: name, Force: o.force, Reason: o.reason, IdempotencyKey: id.New()})
	if err != nil {
		return err
	}
	a := res.GetAgent()
	return env.Print(a, a.GetName(), func() error {
		text := "ends now"
		if n := a.GetRunning(); n > 0 && !o.force {
			text = fmt.Sprintf("ends when what runs there has ended (%d)", n)
		} else if n > 0 {
			text = fmt.Sprintf("cancels what runs there (%d) and ends", n)
		}
		_, err := fmt.Fprintf(env.Out, "agent %s %s\n", a.GetName(), text)
		return err
	})
}

func removeCommand(env *cli.Env) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   "remove AGENT",
		Short: "Permanently remove an agent and revoke its access",
		Long: `Permanently remove an agent. Its certificate is rejected immediately and is not renewed.
The host can join again with a new key and a new token.

The coordinators can no longer ask the agent about its running steps, so they mark each
as lost after its lost_after period and retry it on another agent. To let the steps
finish, drain the agent first. If the host has volumes, the command lists them, and on a
terminal it asks for confirmation.`,
		Args: cli.Exactly(1, "an agent"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			req := &pb.RemoveAgentRequest{Agent: args[0], Reason: reason}
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_RemoveAgent{RemoveAgent: req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			if err := confirmRemoval(cmd, env, args[0], change); err != nil {
				return err
			}
			res, err := ids.RemoveAgent(cmd.Context(), req)
			if err != nil {
				return err
			}
			a := res.GetAgent()
			return env.Print(a, a.GetId(), func() error {
				text := fmt.Sprintf("agent %s (%s) is removed", cmp.Or(a.GetName(), "without a name"), a.GetId())
				if n := a.GetRunning(); n > 0 {
					text += fmt.Sprintf("; %d on it are given up after their lost_after", n)
				}
				_, err := fmt.Fprintln(env.Out, text)
				return err
			})
		},
	}
	cmd.Flags().StringVarP(&reason, "message", "m", "", "`REASON` for the audit log")
	return previewview.WithDryRun(cmd)
}

// pauseCommand is a drain without an end in mind: the cluster knows no difference.
func pauseCommand(env *cli.Env) *cobra.Command {
	cmd := drainCommand(env)
	cmd.Use = "pause [AGENT]"
	cmd.Short = "Stop assigning steps to an agent (same as drain)"
	cmd.Long, cmd.Example = "", ""
	return cmd
}

package agent

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/internal/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/id"
)

func drainCommand(env *cli.Env) *cobra.Command {
	var reason string
	var deadline time.Duration
	var wait bool
	cmd := &cobra.Command{
		Use:   "drain AGENT",
		Short: "Give an agent no new steps; those that run go on",
		Args:  cli.Exactly(1, "an agent"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if deadline < 0 {
				return cli.Usagef("cannot drain within %s: --deadline must be more than 0", deadline)
			}
			cl, err := env.Client()
			if err != nil {
				return err
			}
			res, err := cl.Admin().DrainAgent(cmd.Context(), &pb.DrainAgentRequest{
				Agent: args[0], Reason: reason, DeadlineSeconds: deadline.Seconds(), IdempotencyKey: id.New(),
			})
			if err != nil {
				return err
			}
			a := res.GetAgent()
			if wait {
				if a, err = drained(cmd.Context(), env, cl, a); err != nil {
					return err
				}
			}
			return env.Print(a, a.GetName(), func() error {
				text := fmt.Sprintf("agent %s gets no new steps", a.GetName())
				if n := a.GetRunning(); n > 0 {
					text += fmt.Sprintf("; %d still on it, see: slipway agent show %s", n, a.GetName())
				} else {
					text += ", and nothing runs there"
				}
				_, err := fmt.Fprintf(env.Out, "%s\nundo with: slipway agent resume %s\n", text, a.GetName())
				return err
			})
		},
	}
	f := cmd.Flags()
	f.StringVarP(&reason, "message", "m", "", "why, for everybody who looks at the agent")
	f.DurationVar(&deadline, "deadline", 0, "cancel what still runs after this long, with reason agent_shutdown (default never)")
	f.BoolVar(&wait, "wait", false, "come back only when nothing runs there any more")
	return cmd
}

// drainPoll is the pause between two looks at an agent that is being drained.
const drainPoll = 500 * time.Millisecond

// drained waits until nothing runs on the agent. Somebody who resumes it ends
// the wait with an error, since nothing would.
func drained(ctx context.Context, env *cli.Env, cl *slipway.Client, a *pb.Agent) (*pb.Agent, error) {
	tick := time.NewTicker(drainPoll)
	defer tick.Stop()
	tell := func(err error) { fmt.Fprintf(env.Err, "waiting for the server: %v\n", err) }
	said := int32(-1)
	for a.GetRunning() > 0 {
		if n := a.GetRunning(); n != said && !env.Quiet {
			fmt.Fprintf(env.Err, "agent %s: %d still running\n", a.GetName(), n)
			said = n
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-tick.C:
		}
		res, err := cl.Admin().GetAgent(slipway.Patiently(ctx, tell), &pb.GetAgentRequest{Agent: a.GetId()})
		if err != nil {
			return nil, err
		}
		if a = res.GetAgent(); a.GetDrain() == nil {
			return nil, fmt.Errorf("agent %s takes steps again: somebody resumed it", a.GetName())
		}
	}
	return a, nil
}

func resumeCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "resume AGENT",
		Short: "Give a drained agent steps again",
		Args:  cli.Exactly(1, "an agent"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := env.Client()
			if err != nil {
				return err
			}
			res, err := cl.Admin().ResumeAgent(cmd.Context(), &pb.ResumeAgentRequest{Agent: args[0], IdempotencyKey: id.New()})
			if err != nil {
				return err
			}
			a := res.GetAgent()
			return env.Print(a, a.GetName(), func() error {
				_, err := fmt.Fprintf(env.Out, "agent %s takes steps\n", a.GetName())
				return err
			})
		},
	}
}

func stopCommand(env *cli.Env) *cobra.Command {
	var reason string
	var force bool
	cmd := &cobra.Command{
		Use:   "stop AGENT",
		Short: "End an agent's process once nothing runs there, or with --force at once",
		Long: `End an agent's process. It gets no new steps; once what runs there has ended, the
process ends. With --force what runs is canceled, with reason agent_shutdown, for which
steps are tried again elsewhere by default. An agent that is started again takes
steps again. The agent of a ` + "`slipway dev`" + ` refuses: Ctrl-C stops it together with its fleet.`,
		Args: cli.Exactly(1, "an agent"),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := env.Client()
			if err != nil {
				return err
			}
			res, err := cl.Admin().StopAgent(cmd.Context(), &pb.StopAgentRequest{Agent: args[0], Force: force, Reason: reason, IdempotencyKey: id.New()})
			if err != nil {
				return err
			}
			a := res.GetAgent()
			return env.Print(a, a.GetName(), func() error {
				text := "ends now"
				if n := a.GetRunning(); n > 0 && !force {
					text = fmt.Sprintf("ends when what runs there has ended (%d)", n)
				} else if n > 0 {
					text = fmt.Sprintf("cancels what runs there (%d) and ends", n)
				}
				_, err := fmt.Fprintf(env.Out, "agent %s %s\n", a.GetName(), text)
				return err
			})
		},
	}
	cmd.Flags().StringVarP(&reason, "message", "m", "", "why, for everybody who looks at the agent")
	cmd.Flags().BoolVar(&force, "force", false, "cancel what runs there, and end at once")
	return cmd
}

func removeCommand(env *cli.Env) *cobra.Command {
	var reason string
	cmd := &cobra.Command{
		Use:   "remove AGENT",
		Short: "Close the door to an agent for ever, at once",
		Long: `Close the door to an agent: its certificate is of no use from now on, and it gets no
new one. What it runs is given up after its lost_after and then tried again elsewhere,
for nobody can ask the agent any more whether it has ended; to let it end first, drain
the agent before. The host can join again, with another key and another token.`,
		Args: cli.Exactly(1, "an agent"),
		RunE: func(cmd *cobra.Command, args []string) error {
			ids, err := env.Identities()
			if err != nil {
				return err
			}
			res, err := ids.RemoveAgent(cmd.Context(), &pb.RemoveAgentRequest{Agent: args[0], Reason: reason})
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
	cmd.Flags().StringVarP(&reason, "message", "m", "", "why, for the audit")
	return cmd
}

// pauseCommand is a drain without an end in mind: the cluster knows no difference.
func pauseCommand(env *cli.Env) *cobra.Command {
	cmd := drainCommand(env)
	cmd.Use = "pause AGENT"
	cmd.Short = "The same as drain: no new steps until resume"
	return cmd
}

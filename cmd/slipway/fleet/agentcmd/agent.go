// Package agentcmd implements the `slipway agent` commands that call the API.
package agentcmd

import (
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/jointokencmd"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Command returns `slipway agent`. The caller adds the subcommands that need Linux.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("agent", "Manage agents (build hosts)",
		listCommand(env), showCommand(env), drainCommand(env), pauseCommand(env), resumeCommand(env), stopCommand(env), removeCommand(env), upgradeCommand(env),
		dfCommand(env), gcCommand(env), jointokencmd.Command(env, jointokencmd.Agent))
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List agents",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			cl, err := env.Client()
			if err != nil {
				return err
			}
			res, err := cl.Admin().ListAgents(cmd.Context(), &pb.ListAgentsRequest{})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetAgents(), (*pb.Agent).GetName, func() error {
				if len(res.GetAgents()) == 0 {
					_, err := fmt.Fprintln(env.Out, "no agents")
					return err
				}
				st, now := env.Style(env.Out), time.Now()
				var rows [][]string
				for _, a := range res.GetAgents() {
					rows = append(rows, []string{
						a.GetName(), poolOf(a), st.State(a.GetState()), fmt.Sprintf("%d/%d", a.GetRunning(), a.GetSlots()),
						fmt.Sprintf("%.1f/%.1f", a.GetUsed().GetCpu(), a.GetCapacity().GetCpu()),
						render.Size(a.GetUsed().GetMemory()) + "/" + render.Size(a.GetCapacity().GetMemory()),
						strings.Join(a.GetQueues(), ","), strings.Join(a.GetExecutors(), ","), a.GetVersion(), render.Ago(a.GetSeenAt(), now),
					})
				}
				err := render.Table(env.Out, []string{"AGENT", "POOL", "STATE", "STEPS", "CPU", "MEMORY", "QUEUES", "EXECUTORS", "VERSION", "SEEN"}, rows)
				printProblems(env, res.GetAgents())
				return err
			})
		},
	}
}

// printProblems prints the cause of each unhealthy or refusing agent and all warnings, which are too long for a column.
func printProblems(env *cli.Env, agents []*pb.Agent) {
	var lines []string
	for _, a := range agents {
		if a.GetHealth() != nil {
			lines = append(lines, render.OneLine(a.GetName()+" is unhealthy: "+a.GetHealth().GetCause()))
		}
		if a.GetState() == "refusing" {
			lines = append(lines, render.OneLine(a.GetName()+" refuses steps: "+a.GetRefuses()))
		}
		for _, warning := range a.GetWarnings() {
			lines = append(lines, render.OneLine("warning: "+a.GetName()+": "+warning))
		}
	}
	if len(lines) > 0 {
		fmt.Fprintf(env.Out, "\n%s\n", strings.Join(lines, "\n"))
	}
}

// poolOf returns an agent's pool, and marks a temporary host.
func poolOf(a *pb.Agent) string {
	if a.GetTemporary() {
		return a.GetPool() + " (temporary)"
	}
	return a.GetPool()
}

// drainText says who drained an agent, when, why and until when.
func drainText(d *pb.AgentDrain, now time.Time) string {
	text := fmt.Sprintf("by %s, %s", d.GetBy(), render.Ago(d.GetSince(), now))
	if d.GetReason() != "" {
		text += ": " + d.GetReason()
	}
	if d.GetStop() {
		text += "; it exits when its steps have finished"
	}
	if d.GetDeadline() != nil {
		text += "; what still runs at " + d.GetDeadline().AsTime().Local().Format(time.DateTime) + " is canceled"
	}
	return text
}

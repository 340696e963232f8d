package agentcmd

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// agentOf is the agent that is named, or the only one.
func agentOf(ctx context.Context, env *cli.Env, cl *slipway.Client, args []string) (string, error) {
	if len(args) > 0 {
		return args[0], nil
	}
	res, err := cl.Admin().ListAgents(ctx, &pb.ListAgentsRequest{})
	if err != nil {
		return "", err
	}
	switch all := res.GetAgents(); len(all) {
	case 0:
		return "", cli.Usagef("there is no agent")
	case 1:
		return all[0].GetId(), nil
	default:
		names := make([]string, len(all))
		for i, a := range all {
			names[i] = a.GetName()
		}
		return "", cli.Usagef("name an agent: %s", strings.Join(names, ", "))
	}
}

func dfCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:   "df [AGENT]",
		Short: "Show an agent's disk usage",
		Long: `Show an agent's free space and cleanup thresholds. For each kind of data, show the
number of items, their size, the reclaimable size and the oldest use. You can omit
AGENT if there is only one.`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := env.Client()
			if err != nil {
				return err
			}
			name, err := agentOf(cmd.Context(), env, cl, args)
			if err != nil {
				return err
			}
			res, err := cl.Admin().GetAgentDisk(cmd.Context(), &pb.GetAgentDiskRequest{Agent: name})
			if err != nil {
				return err
			}
			return env.Print(res, res.GetAgent(), func() error { return showDisk(env, res.GetDisk()) })
		},
	}
}

func showDisk(env *cli.Env, d *pb.DiskReport) error {
	st, now := env.Style(env.Out), time.Now()
	for _, f := range d.GetFileSystems() {
		fmt.Fprintf(env.Out, "%s: %s of %s free, %.0f%% used (inodes %.0f%%)\n  cleanup starts at %.0f%%, and includes recently used data from %.0f%%; new steps are refused from %.0f%% or with less than %s free\n",
			st.Bold(f.GetPath()+" ("+f.GetWhat()+")"), render.Size(f.GetFree()), render.Size(f.GetSize()), f.GetUsedPercent(), f.GetInodesUsedPercent(),
			f.GetStartPercent(), f.GetHardPercent(), f.GetRefusePercent(), render.Size(f.GetMinFree()))
	}
	if d.GetRefuses() != "" {
		fmt.Fprintf(env.Out, "%s %s\n", st.Red("refuses new steps:"), render.OneLine(d.GetRefuses()))
	}
	for _, p := range d.GetProblems() {
		fmt.Fprintf(env.Err, "disk usage is incomplete: %s\n", render.OneLine(p))
	}
	var rows [][]string
	for _, k := range d.GetKinds() {
		oldest := "-"
		if k.GetOldestUse() != nil {
			oldest = render.Ago(k.GetOldestUse(), now)
		}
		rows = append(rows, []string{k.GetKind(), fmt.Sprint(k.GetItems()), render.Size(k.GetBytes()), render.Size(k.GetReclaimable()), oldest})
	}
	return render.Table(env.Out, []string{"KIND", "ITEMS", "SIZE", "MAY GO", "OLDEST USE"}, rows)
}

func gcCommand(env *cli.Env) *cobra.Command {
	var req pb.CollectAgentRequest
	cmd := &cobra.Command{
		Use:   "gc [AGENT]",
		Short: "Free disk space on an agent",
		Long: `Run an agent's automatic disk cleanup now. It deletes the least recently used data first
and never deletes data in use. Without --all or --kind, it deletes nothing while usage
is below the cleanup threshold; see "slipway docs operate/disk-cleanup". You can omit
AGENT if there is only one.`,
		Example: `  slipway agent gc build-1 --all --dry-run`,
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			cl, err := env.Client()
			if err != nil {
				return err
			}
			if req.Agent, err = agentOf(cmd.Context(), env, cl, args); err != nil {
				return err
			}
			res, err := cl.Admin().CollectAgent(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetEvicted(), (*pb.DiskEviction).GetName, func() error {
				return showEvicted(env, res.GetEvicted(), req.GetDryRun())
			})
		},
	}
	f := cmd.Flags()
	f.BoolVar(&req.DryRun, "dry-run", false, "list what would be deleted, and delete nothing")
	f.BoolVar(&req.All, "all", false, "delete everything that is not in use, regardless of free space")
	f.StringSliceVar(&req.Kinds, "kind", nil, "delete only this `KIND` of data, as listed by slipway agent df, regardless of free space (repeatable)")
	return cmd
}

func showEvicted(env *cli.Env, all []*pb.DiskEviction, dry bool) error {
	now := time.Now()
	var rows [][]string
	var bytes float64
	failed := 0
	for _, e := range all {
		used := "-"
		if e.GetLastUsed() != nil {
			used = render.Ago(e.GetLastUsed(), now)
		}
		if e.GetProblem() != "" {
			failed++
		} else {
			bytes += e.GetBytes()
		}
		rows = append(rows, []string{e.GetKind(), render.OneLine(e.GetName()), render.Size(e.GetBytes()), used, cmp.Or(render.OneLine(e.GetProblem()), "-")})
	}
	if len(rows) > 0 {
		if err := render.Table(env.Out, []string{"KIND", "NAME", "SIZE", "LAST USED", "PROBLEM"}, rows); err != nil {
			return err
		}
	}
	verb := "deleted"
	if dry {
		verb = "would be deleted"
	}
	_, err := fmt.Fprintf(env.Out, "%d %s, %s\n", len(all)-failed, verb, render.Size(bytes))
	if err == nil && failed > 0 {
		return fmt.Errorf("%d could not be deleted, see the column PROBLEM", failed)
	}
	return err
}

package poolcmd

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

const (
	shownDecisions = 8
	chartWidth     = 60
)

func showCommand(env *cli.Env) *cobra.Command {
	var since time.Duration
	cmd := &cobra.Command{
		Use:   "show POOL",
		Short: "Show a pool's groups, with their hosts, demand and latest decisions",
		Args:  cli.Exactly(1, "a pool"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if since < time.Minute || since > 24*time.Hour {
				return cli.Usagef("cannot use --since %s: it must be from 1m to 24h", since)
			}
			fleet, err := cli.Service(env, slipwayv1connect.NewFleetServiceClient)
			if err != nil {
				return err
			}
			res, err := fleet.GetPoolScaling(cmd.Context(), &pb.GetPoolScalingRequest{Pool: args[0]})
			if err != nil {
				return err
			}
			return env.Print(res, args[0], func() error { return printPool(env.Out, res, since) })
		},
	}
	cmd.Flags().DurationVar(&since, "since", time.Hour, "chart the last `DURATION`, at most 24h")
	return cmd
}

func printPool(w io.Writer, res *pb.GetPoolScalingResponse, since time.Duration) error {
	pool := res.GetPool()
	fmt.Fprintf(w, "pool %s runs steps of %s, and has %s\n", pool.GetName(), Audience(pool), render.Count(pool.GetAgents(), "agent"))
	if len(res.GetGroups()) == 0 {
		fmt.Fprintln(w, "It does not scale; see `slipway pool scale --help`.")
	}
	for _, g := range res.GetGroups() {
		fmt.Fprintf(w, "\n%s\n  now:       %s\n", describeSettings(g), describeLoad(g))
		if g.GetProblem() != "" {
			fmt.Fprintf(w, "  problem:   %s\n", render.OneLine(g.GetProblem()))
		}
		err := printTables(w, g, since)
		if err != nil {
			return err
		}
	}
	return nil
}

func groupName(g *pb.ScaleGroup) string { return g.GetPool() + "/" + g.GetName() }

func describeSettings(g *pb.ScaleGroup) string {
	s := g.GetSettings()
	title := "group " + groupName(g)
	switch {
	case g.GetRemoving():
		title += " is being removed"
	case s.GetCommand() != "":
		title += " uses the program " + s.GetCommand()
	case s.GetAsg() != "":
		title += " uses the Auto Scaling group " + s.GetAsg()
	}
	idle := render.Duration(time.Duration(s.GetIdleSeconds() * float64(time.Second)))
	return fmt.Sprintf("%s\n  hosts:     %d to %d, %d spare, stopped when idle for %s\n  each host: %s",
		render.OneLine(title), s.GetMin(), s.GetMax(), s.GetSpare(), idle, render.OneLine(describeShape(s)))
}

func describeShape(s *pb.ScaleSettings) string {
	var parts []string
	if s.GetSingleUse() {
		parts = append(parts, "single-use")
	} else if s.GetSlots() > 0 {
		parts = append(parts, render.Count(s.GetSlots(), "slot"))
	}
	if s.GetCpus() > 0 {
		parts = append(parts, fmt.Sprintf("%g CPUs", s.GetCpus()))
	}
	if s.GetMemory() > 0 {
		parts = append(parts, render.Size(s.GetMemory()))
	}
	parts = append(parts, "queue "+strings.Join(s.GetQueues(), " and "))
	for _, key := range slices.Sorted(maps.Keys(s.GetTags())) {
		parts = append(parts, key+"="+s.GetTags()[key])
	}
	return strings.Join(parts, ", ")
}

func describeLoad(g *pb.ScaleGroup) string {
	return fmt.Sprintf("%s, %s, %d waiting", render.Count(len(g.GetHosts()), "host"), render.Count(g.GetRunningSteps(), "running step"), g.GetWaitingSteps())
}

func printTables(w io.Writer, g *pb.ScaleGroup, since time.Duration) error {
	now := time.Now()
	history := [][]string{
		{"LAST " + render.Duration(since), "PEAK", ""},
		chartRow("hosts", g.GetHistory(), since, (*pb.ScaleSample).GetHosts),
		chartRow("running steps", g.GetHistory(), since, (*pb.ScaleSample).GetRunningSteps),
		chartRow("waiting steps", g.GetHistory(), since, (*pb.ScaleSample).GetWaitingSteps),
	}
	hosts := [][]string{{"HOST", "STATE", "SINCE", "STEPS", "DETAIL"}}
	for _, h := range g.GetHosts() {
		name := render.OneLine(cmp.Or(h.GetMachine(), h.GetAgent(), h.GetId()))
		hosts = append(hosts, []string{name, h.GetState(), render.Ago(h.GetSince(), now), fmt.Sprint(h.GetSteps()), render.OneLine(h.GetDetail())})
	}
	decisions := [][]string{{"WHEN", "DECISION"}}
	for _, d := range g.GetDecisions()[:min(len(g.GetDecisions()), shownDecisions)] {
		decisions = append(decisions, []string{render.Ago(d.GetAt(), now), render.OneLine(d.GetText())})
	}
	for _, table := range [][][]string{history, hosts, decisions} {
		if len(table) == 1 {
			continue
		}
		fmt.Fprintln(w)
		err := render.Table(w, table[0], table[1:])
		if err != nil {
			return err
		}
	}
	return nil
}

// chartRow draws the peaks of a period that ends with the last sample. A sample holds until the next.
func chartRow(name string, samples []*pb.ScaleSample, period time.Duration, value func(*pb.ScaleSample) int32) []string {
	column := func(at time.Time) int {
		age := samples[len(samples)-1].GetAt().AsTime().Sub(at)
		return chartWidth - 1 - int(max(age, 0)/(period/chartWidth))
	}
	peaks := make([]int32, chartWidth)
	for i, sample := range samples {
		first := column(sample.GetAt().AsTime())
		last := chartWidth - 1
		if i+1 < len(samples) {
			last = max(first, column(samples[i+1].GetAt().AsTime())-1)
		}
		for c := max(first, 0); c <= last; c++ {
			peaks[c] = max(peaks[c], value(sample))
		}
	}
	top := max(slices.Max(peaks), 1)
	levels := []rune("·▁▂▃▄▅▆▇█")
	var chart strings.Builder
	for _, peak := range peaks {
		chart.WriteRune(levels[(8*peak+top-1)/top])
	}
	return []string{name, fmt.Sprint(slices.Max(peaks)), chart.String()}
}

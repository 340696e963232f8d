package servicecmd

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// showRange is the period whose metrics `service show` prints.
const showRange = 5 * time.Minute

func metricsCommand(env *cli.Env) *cobra.Command {
	var t target
	var since time.Duration
	var points bool
	cmd := &cobra.Command{
		Use:   "metrics ENV",
		Short: "Show a service's requests, errors, latency, CPU, memory and restarts",
		Long: `Show a service's requests, errors, latency, CPU, memory and restarts for each process and
release. CPU and memory are the mean of one instance. Hosts keep 24 hours.`,
		Example: `  slipway service metrics prod
  slipway service metrics prod --since 15m --points
  slipway service metrics prod --since 24h --points -o json`,
		Args: oneEnvironment,
		RunE: func(cmd *cobra.Command, args []string) error {
			if since < 10*time.Second || since > 24*time.Hour {
				return cli.Usagef("--since must be 10s to 24h, not %s", since)
			}
			if _, err := t.resolve(cmd.Context(), env, args[0]); err != nil {
				return err
			}
			res, err := t.metrics(cmd.Context(), env, since, points)
			if err != nil {
				return err
			}
			serviceview.Warnings(env, env.Err, res.GetWarnings())
			return env.Print(res, t.service, func() error {
				if points {
					return printPoints(env, res)
				}
				return printMetrics(env, res)
			})
		},
	}
	t.bind(cmd)
	cmd.Flags().DurationVar(&since, "since", time.Hour, "cover the last `DURATION`, from 10s to 24h")
	cmd.Flags().BoolVar(&points, "points", false, "show the values over time, with the deployments")
	return cmd
}

func (t *target) metrics(ctx context.Context, env *cli.Env, since time.Duration, points bool) (*pb.GetServiceMetricsResponse, error) {
	client, err := cli.Service(env, slipwayv1connect.NewMetricsServiceClient)
	if err != nil {
		return nil, err
	}
	return client.GetServiceMetrics(ctx, &pb.GetServiceMetricsRequest{
		Environment: t.environment, Service: t.service, Sandbox: t.sandbox, Tenant: t.tenant,
		RangeSeconds: int32(since.Seconds()), Points: points,
	})
}

// showMetrics prints the recent metrics below a service. Their absence does not fail `service show`.
func (t *target) showMetrics(ctx context.Context, env *cli.Env, s *pb.Service) error {
	if len(s.GetInstances()) == 0 {
		return nil
	}
	res, err := t.metrics(ctx, env, showRange, false)
	if err != nil {
		serviceview.Warnings(env, env.Err, []string{"cannot read the metrics: " + err.Error()})
		return nil
	}
	fmt.Fprintln(env.Out)
	serviceview.Warnings(env, env.Out, res.GetWarnings())
	return printMetrics(env, res)
}

var metricColumns = []string{"REQUESTS", "PER SECOND", "ERRORS", "P50", "P95", "P99", "CPU", "MEMORY", "RESTARTS"}

func metricCells(v *pb.MetricValues) []string {
	cell := func(value *float64, format func(float64) string) string {
		if value == nil {
			return "-"
		}
		return format(*value)
	}
	latency := func(seconds float64) string {
		if seconds >= 1 {
			return fmt.Sprintf("%.1fs", seconds)
		}
		return fmt.Sprintf("%.1fms", seconds*1000)
	}
	return []string{
		fmt.Sprintf("%.0f", v.GetRequests()), fmt.Sprintf("%.1f", v.GetRequestsPerSecond()),
		cell(v.ErrorRate, func(rate float64) string { return fmt.Sprintf("%.0f (%.2f%%)", v.GetErrors(), 100*rate) }),
		cell(v.LatencyP50Seconds, latency), cell(v.LatencyP95Seconds, latency), cell(v.LatencyP99Seconds, latency),
		cell(v.Cpu, func(cpu float64) string { return fmt.Sprintf("%.3f", cpu) }), cell(v.MemoryBytes, render.Size),
		strconv.Itoa(int(v.GetRestarts())),
	}
}

func printMetrics(env *cli.Env, res *pb.GetServiceMetricsResponse) error {
	var rows [][]string
	for _, p := range res.GetProcesses() {
		name := cmp.Or(p.GetProcess(), "deploy")
		for _, r := range p.GetReleases() {
			rows = append(rows, append([]string{name, cmp.Or(r.GetRelease(), "(unanswered)")}, metricCells(r.GetValues())...))
		}
		if len(p.GetReleases()) > 1 {
			rows = append(rows, append([]string{name, "all"}, metricCells(p.GetTotal())...))
		}
	}
	period := render.Duration(res.GetTo().AsTime().Sub(res.GetFrom().AsTime()))
	if len(rows) == 0 {
		return env.Line("No metrics in the last %s", period)()
	}
	fmt.Fprintf(env.Out, "Metrics of the last %s\n", period)
	return render.Table(env.Out, append([]string{"PROCESS", "RELEASE"}, metricColumns...), rows)
}

func printPoints(env *cli.Env, res *pb.GetServiceMetricsResponse) error {
	var rows [][]string
	step := time.Duration(res.GetStepSeconds()) * time.Second
	for _, p := range res.GetProcesses() {
		marks := res.GetDeployments()
		for _, point := range p.GetPoints() {
			at := point.GetAt().AsTime()
			var started []string
			for ; len(marks) > 0 && marks[0].GetAt().AsTime().Before(at.Add(step)); marks = marks[1:] {
				started = append(started, fmt.Sprintf("%s of %s", marks[0].GetKind(), marks[0].GetRelease()))
			}
			row := append([]string{at.Local().Format(time.DateTime), cmp.Or(p.GetProcess(), "deploy")}, metricCells(point.GetValues())...)
			rows = append(rows, append(row, fmt.Sprintf("%.1f", point.GetValues().GetInstances()), strings.Join(started, ", ")))
		}
	}
	if len(rows) == 0 {
		return printMetrics(env, res)
	}
	return render.Table(env.Out, append(append([]string{"TIME", "PROCESS"}, metricColumns...), "INSTANCES", "DEPLOYMENT"), rows)
}

// printAutoscaling adds the autoscaler's rules and last changes to the fields of a service.
func printAutoscaling(env *cli.Env, s *pb.Service) {
	for _, a := range s.GetAutoscaling() {
		var targets []string
		if a.GetCpuPercent() > 0 {
			targets = append(targets, fmt.Sprintf("%d%% CPU", a.GetCpuPercent()))
		}
		if a.GetRequests() > 0 {
			targets = append(targets, fmt.Sprintf("%d requests per second", a.GetRequests()))
		}
		rule := fmt.Sprintf("%d to %d replicas, for %s per instance", a.GetMin(), a.GetMax(), strings.Join(targets, " and "))
		if a.GetProcess() != "" {
			rule = a.GetProcess() + ": " + rule
		}
		change := ""
		if a.GetSuspended() {
			rule += " (suspended until `slipway service scale " + s.GetEnvironment() + " default`)"
		} else if a.GetLastChange() != "" {
			change = render.Ago(a.GetChangedAt(), time.Now()) + ", " + a.GetLastChange()
		}
		serviceview.Fields(env.Out, "Autoscale", rule, "Autoscaled", change)
	}
}

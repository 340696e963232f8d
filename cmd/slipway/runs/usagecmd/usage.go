// Package usagecmd implements `slipway usage`.
package usagecmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

const unknown = "-"

// Command returns `slipway usage`.
func Command(env *cli.Env) *cobra.Command {
	var req pb.GetUsageRequest
	cmd := &cobra.Command{
		Use:   "usage",
		Short: "Show slot-hours, waits, failure rates and unused memory",
		Long: `Show what finished attempts have used, in all your tenants or in the one that --tenant names.
WAIT and DURATION are the median and the 95th percentile. REUSE and CACHES are the time saved;
CACHES is estimated from passes with cold and warm tool caches. UNUSED is the part of the
reserved memory above the measured peak. A dash means unknown.`,
		Example: `  slipway usage --by tenant --since 90d
  slipway usage --by step --workflow ci
  slipway usage --by agent --since yesterday --until yesterday`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			api, err := cli.Service(env, slipwayv1connect.NewUsageServiceClient)
			if err != nil {
				return err
			}
			req.Tenant = env.Tenant
			res, err := api.GetUsage(cmd.Context(), &req)
			if err != nil {
				return err
			}
			if req.GetUntil() != "" && res.GetUntil() == "" {
				return ci.Errorf(ci.Unsupported, "the leader's version does not support --until; upgrade the coordinators")
			}
			err = cli.PrintList(env, res, res.GetRows(), rowName, func() error {
				if req.GetUntil() != "" {
					fmt.Fprintf(env.Err, "from the start of %s to the end of %s, in UTC\n", res.GetDays()[0].GetDate(), res.GetUntil())
				}
				return printUsage(env, res)
			})
			if res.GetOmitted() > 0 {
				fmt.Fprintf(env.Err, "the total includes %s; raise --limit to see all\n", render.Count(res.GetOmitted(), "more row"))
			}
			warn(env, res.GetWarnings())
			return err
		},
	}
	cmd.Flags().StringVar(&req.By, "by", "workflow", "show a row for each `KIND`: tenant, workflow, step or agent")
	cmd.Flags().StringVar(&req.Since, "since", "30d", "cover this `PERIOD` in whole UTC days including today: 24h, 30d, 2w, or the first day as YYYY-MM-DD or yesterday")
	cmd.Flags().StringVar(&req.Until, "until", "", "end the period with this UTC `DAY`, which is included: YYYY-MM-DD or yesterday")
	cmd.Flags().StringVar(&req.Workflow, "workflow", "", "count only the workflows named `WORKFLOW`")
	cmd.Flags().Int32Var(&req.Limit, "limit", 100, "show at most `N` rows; the maximum is 10000")
	cmd.AddCommand(rebuildCommand(env))
	return cmd
}

func warn(env *cli.Env, warnings []string) {
	for _, text := range warnings {
		fmt.Fprintln(env.Err, "warning: "+render.OneLine(text))
	}
}

func names(r *pb.UsageRow) []string {
	agent := r.GetAgent()
	if r.GetTenant() == "" {
		agent = cmp.Or(agent, "(no agent)")
	}
	return []string{r.GetTenant(), r.GetRepo(), r.GetWorkflow(), r.GetStep(), agent}
}

func rowName(r *pb.UsageRow) string {
	return strings.Join(slices.DeleteFunc(names(r), func(name string) bool { return name == "" }), "/")
}

func printUsage(env *cli.Env, res *pb.GetUsageResponse) error {
	rows := res.GetRows()
	if len(rows) == 0 {
		fmt.Fprintln(env.Err, "no finished attempts were found in this period")
		return nil
	}
	var header []string
	lines := make([][]string, len(rows))
	for column, title := range []string{"TENANT", "REPOSITORY", "WORKFLOW", "STEP", "AGENT"} {
		if !slices.ContainsFunc(rows, func(r *pb.UsageRow) bool { return names(r)[column] != "" }) {
			continue
		}
		header = append(header, title)
		for i, r := range rows {
			lines[i] = append(lines[i], cmp.Or(names(r)[column], unknown))
		}
	}
	for i, r := range rows {
		lines[i] = append(lines[i], cells(r.GetFigures())...)
	}
	total := make([]string, len(header))
	total[0] = "TOTAL"
	lines = append(lines, append(total, cells(res.GetTotal())...))
	header = append(header, "ATTEMPTS", "SLOT-HOURS", "FAILED", "WAIT", "DURATION", "REUSE", "CACHES", "PEAK", "UNUSED")
	return render.Table(env.Out, header, lines)
}

func cells(f *pb.UsageFigures) []string {
	unused := unknown
	if f.GetMemoryReservedGibHours() > 0 {
		unused = percent(f.GetMemoryUnusedGibHours() / f.GetMemoryReservedGibHours())
	}
	return []string{
		fmt.Sprint(f.GetAttempts()), fmt.Sprintf("%.2f", f.GetSlotSeconds()/3600), optional(f.FailureRate, percent),
		percentiles(f.WaitP50Seconds, f.GetWaitP95Seconds()), percentiles(f.DurationP50Seconds, f.GetDurationP95Seconds()),
		seconds(f.GetReuseSavedSeconds()), optional(f.CacheSavedSeconds, seconds), optional(f.MemoryPeakBytes, render.Size), unused,
	}
}

func optional(value *float64, format func(float64) string) string {
	if value == nil {
		return unknown
	}
	return format(*value)
}

func percentiles(median *float64, high float64) string {
	return optional(median, func(n float64) string { return seconds(n) + "/" + seconds(high) })
}

func percent(share float64) string { return fmt.Sprintf("%.1f%%", 100*share) }

func seconds(n float64) string {
	if n < 0 {
		return "-" + seconds(-n)
	}
	return render.Duration(time.Duration(n * float64(time.Second)))
}

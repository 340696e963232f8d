// Package queuecmd implements `slipway queue`.
package queuecmd

import (
	"cmp"
	"fmt"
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

// Command returns `slipway queue`.
func Command(env *cli.Env) *cobra.Command {
	var req pb.ListQueueRequest
	cmd := &cobra.Command{
		Use:   "queue",
		Short: "List the steps that wait for an agent",
		Long: `List the steps that wait for an agent, oldest first, with what they ask of a host and why
they wait. "slipway step why RUN/STEP" has the details of one step.`,
		Args: cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			dashboard, err := cli.Service(env, slipwayv1connect.NewDashboardServiceClient)
			if err != nil {
				return err
			}
			req.Tenant = env.Tenant
			res, err := dashboard.ListQueue(cmd.Context(), &req)
			if err != nil {
				return err
			}
			name := func(s *pb.QueuedStep) string { return s.GetRun() + "/" + s.GetStep() }
			return cli.PrintList(env, res, res.GetSteps(), name, func() error { return table(env, res) })
		},
	}
	cmd.Flags().Int32Var(&req.Limit, "limit", 100, "show at most `N` steps, up to 1000")
	return cmd
}

func table(env *cli.Env, res *pb.ListQueueResponse) error {
	if len(res.GetSteps()) == 0 {
		return env.Line("no steps are waiting")()
	}
	now := time.Now()
	var rows [][]string
	for _, s := range res.GetSteps() {
		cpu := "-"
		if s.GetResources().GetCpu() > 0 {
			cpu = fmt.Sprintf("%g", s.GetResources().GetCpu())
		}
		memory := "-"
		if s.GetResources().GetMemory() > 0 {
			memory = render.Size(s.GetResources().GetMemory())
		}
		rows = append(rows, []string{
			cmp.Or(s.GetRunName(), s.GetRun()) + "/" + s.GetStep(), s.GetTenant(), cmp.Or(s.GetQueue(), "-"), tags(s), cmp.Or(s.GetExecutor(), "-"), cpu, memory,
			render.Span(s.GetQueuedAt(), nil, now), s.GetReason().GetCode() + ": " + s.GetReason().GetMessage(),
		})
	}
	err := render.Table(env.Out, []string{"STEP", "TENANT", "QUEUE", "TAGS", "EXECUTOR", "CPU", "MEMORY", "WAITING", "REASON"}, rows)
	if int(res.GetTotal()) > len(rows) && !env.Quiet {
		var reasons []string
		for _, code := range slices.Sorted(maps.Keys(res.GetReasons())) {
			reasons = append(reasons, fmt.Sprintf("%d %s", res.GetReasons()[code], code))
		}
		fmt.Fprintf(env.Err, "these are the oldest %d of %d steps: %s\n", len(rows), res.GetTotal(), strings.Join(reasons, ", "))
	}
	return err
}

func tags(s *pb.QueuedStep) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(s.GetTags())) {
		pairs = append(pairs, key+"="+s.GetTags()[key])
	}
	return cmp.Or(strings.Join(pairs, ","), "-")
}

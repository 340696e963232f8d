package promotioncmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/promotionview"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// PipelineCommand returns `slipway pipeline`.
func PipelineCommand(env *cli.Env) *cobra.Command {
	return cli.Noun("pipeline", "Show where releases are, and delivery metrics", pipelinesCommand(env), metricsCommand(env))
}

func pipelinesCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls [SERVICE]",
		Aliases: []string{"list", "show"},
		Short:   "List what each environment runs and what is on its way there",
		Args:    cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := promotionview.Client(env)
			if err != nil {
				return err
			}
			res, err := c.ListPipelines(cmd.Context(), &pb.ListPipelinesRequest{Tenant: env.Tenant, Service: strings.Join(args, "")})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetPipelines(), (*pb.Pipeline).GetService, func() error { return printPipelines(env, res) })
		},
	}
}

func printPipelines(env *cli.Env, res *pb.ListPipelinesResponse) error {
	var rows [][]string
	var notes []string
	for _, p := range res.GetPipelines() {
		for _, s := range p.GetStages() {
			verified := "-"
			if s.GetCurrent() != nil {
				verified = map[bool]string{true: "yes", false: "no"}[s.GetVerified()]
			}
			open := slices.DeleteFunc(slices.Clone(s.GetOpen()), func(p *pb.Promotion) bool { return p.GetOvertakenBy() != "" })
			notes = append(notes, soakAdvice(open)...)
			if failure := s.GetCurrent().GetFailure(); failure != "" {
				notes = append(notes, fmt.Sprintf("%s %s still runs in %s: %s", p.GetService(), s.GetCurrent().GetName(), s.GetEnvironment(), failure))
			}
			current := serviceview.WithRef(cmp.Or(s.GetCurrent().GetName(), "-"), s.GetCurrent().GetRef())
			for _, status := range stageStatuses(env, s, open) {
				rows = append(rows, []string{p.GetService(), s.GetEnvironment(), current, verified, status})
			}
			if s.GetHold() != "" {
				notes = append(notes, fmt.Sprintf("%s is on hold in %s: %s; %s lifts the hold", p.GetService(), s.GetEnvironment(), s.GetHold(), holdRemedy(s)))
			}
		}
		if r := p.GetLatest(); r.GetFailure() != "" {
			notes = append(notes, fmt.Sprintf("%s %s, the newest release: %s", p.GetService(), r.GetName(), r.GetFailure()))
		}
		if p.GetSource() != "" {
			notes = append(notes, fmt.Sprintf("%s belongs to %s", p.GetService(), p.GetSource()))
		}
		for _, r := range p.GetBlocked() {
			notes = append(notes, fmt.Sprintf("%s %s is blocked: %s", p.GetService(), r.GetName(), r.GetBlocked()))
		}
	}
	for _, f := range res.GetFailures() {
		notes = append(notes, fmt.Sprintf("run %s of %s produced no release: %s", f.GetRun(), f.GetRepo(), f.GetError()))
	}
	err := render.Table(env.Out, []string{"SERVICE", "ENVIRONMENT", "RELEASE", "VERIFIED", "PROMOTION"}, rows)
	for _, note := range notes {
		fmt.Fprintln(env.Out, render.OneLine(note))
	}
	return err
}

// stageStatuses returns a cell for each open promotion of a stage, or else for its last one.
func stageStatuses(env *cli.Env, s *pb.PipelineStage, open []*pb.Promotion) (cells []string) {
	switch {
	case s.GetTier() == "":
		return []string{"the environment does not exist; see `slipway env create`"}
	case len(open) == 0 && s.GetLast() == nil:
		return []string{""}
	case len(open) == 0:
		open = []*pb.Promotion{s.GetLast()}
	}
	for _, p := range open {
		cells = append(cells, render.Cell(env.Out, p.GetId()+" "+serviceview.WithRef(p.GetRelease(), p.GetRef())+" "+promotionview.State(p), 110))
	}
	return cells
}

// holdRemedy names what lifts the hold of a stage. `slipway promote` cannot start an Actions job.
func holdRemedy(s *pb.PipelineStage) string {
	if s.GetLast().GetStep() != "" {
		return "a retry of the step that it stops"
	}
	return "`slipway promote " + s.GetEnvironment() + "`"
}

func metricsCommand(env *cli.Env) *cobra.Command {
	var req pb.GetDeliveryMetricsRequest
	cmd := &cobra.Command{
		Use:   "metrics [SERVICE]",
		Short: "Show deployment frequency, lead time, change failure rate and recovery time",
		Args:  cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := promotionview.Client(env)
			if err != nil {
				return err
			}
			req.Tenant, req.Service = env.Tenant, strings.Join(args, "")
			res, err := c.GetDeliveryMetrics(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetServices(), (*pb.ServiceDeliveryMetrics).GetService, func() error { return printMetrics(env, res) })
		},
	}
	cmd.Flags().Int32Var(&req.Days, "days", 30, "cover the last `N` days")
	cmd.Flags().StringVar(&req.Environment, "environment", "", "count this environment `NAME` instead of production")
	return cmd
}

func printMetrics(env *cli.Env, res *pb.GetDeliveryMetricsResponse) error {
	duration := func(seconds *float64) string {
		if seconds == nil {
			return "-"
		}
		return render.Duration(time.Duration(*seconds * float64(time.Second)))
	}
	var rows [][]string
	for _, s := range res.GetServices() {
		t, rate := s.GetTotal(), "-"
		if t.ChangeFailureRate != nil {
			rate = fmt.Sprintf("%.0f%% (%d of %d)", 100*t.GetChangeFailureRate(), t.GetFailures(), t.GetChanges())
		}
		rows = append(rows, []string{
			s.GetService(), cmp.Or(strings.Join(s.GetEnvironments(), ", "), "-"), fmt.Sprintf("%d (%.2f a day)", t.GetDeployments(), t.GetDeploymentsPerDay()),
			duration(t.LeadTimeSeconds), rate, duration(t.RecoverySeconds),
		})
	}
	return render.Table(env.Out, []string{"SERVICE", "ENVIRONMENT", "DEPLOYMENTS", "LEAD TIME", "FAILURE RATE", "RECOVERY TIME"}, rows)
}

// soakAdvice says what to change if releases are replaced before they have soaked. The table has no room for it.
func soakAdvice(open []*pb.Promotion) (notes []string) {
	for _, p := range open {
		for _, c := range p.GetVerdict().GetConditions() {
			if c.GetGate() == "soak" && c.GetRemedy() != "" {
				notes = append(notes, fmt.Sprintf("%s %s waits for %s: %s; %s", p.GetService(), p.GetRelease(), p.GetEnvironment(), c.GetWhy(), c.GetRemedy()))
			}
		}
	}
	return notes
}

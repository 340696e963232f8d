// Package resultscmd implements `slipway tests` and `slipway annotations`.
package resultscmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/clone"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// everything is the highest limit that the API accepts.
const everything = 1 << 20

// maxFailures is how many failures the table is followed by in detail.
const maxFailures = 20

// TestsCommand returns `slipway tests`.
func TestsCommand(env *cli.Env) *cobra.Command {
	req := &pb.ListTestsRequest{Limit: everything}
	cmd := &cobra.Command{
		Use:   "tests [RUN[/STEP] | --sha SHA]",
		Short: "List which tests ran, where, and with what result",
		Long: `List which tests ran, where, and with what result. The default is the latest run.
A test is flaky if it both failed and passed with the same commit, step and parameters.
It is missing if "slipway step split" gave it to a shard whose reports do not have it.`,
		Example: `  slipway tests ci#12/unit --result failed
  slipway tests --sha HEAD --name checkout
  slipway tests ci#12 --plan
  slipway tests --flaky --since 7d`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			switch {
			case !cmd.Flags().Changed("sha"):
				req.Run, req.Step, err = runAndStep(cmd.Context(), env, args)
			case len(args) > 0:
				err = cli.Usagef("give a run or --sha, not both")
			default:
				req.Sha, err = clone.Commit(cmd.Context(), req.GetSha())
			}
			if err != nil {
				return err
			}
			req.Tenant = env.Tenant
			res, err := listTests(cmd.Context(), env, req)
			if err != nil {
				return err
			}
			err = printResponse(env, req, res)
			warn(env, res.GetProblems(), res.GetOmitted())
			return err
		},
	}
	cmd.Flags().StringVar(&req.Sha, "sha", "", "list the tests of all runs of the commit `SHA`, including archived runs")
	cmd.Flags().StringVar(&req.Result, "result", "", "list only tests with this `RESULT`: passed, failed, skipped, flaky or missing")
	cmd.Flags().BoolVar(&req.Shares, "plan", false, "show how the tests were divided among shards, and which have no result")
	cmd.Flags().StringVar(&req.Name, "name", "", "list only tests whose suite or name contains `TEXT`")
	addFlaky(cmd, env, &req.Name)
	return cmd
}

func printResponse(env *cli.Env, req *pb.ListTestsRequest, res *pb.ListTestsResponse) error {
	table := func() error { return printTests(env.Out, res) }
	if req.GetShares() {
		table = func() error { return printPlans(env.Out, res.GetPlans()) }
	}
	switch {
	case req.GetResult() == "missing":
		return cli.PrintList(env, res, missingRows(res), testName, table)
	case req.GetShares():
		return cli.PrintList(env, res, res.GetPlans(), plannedNames, table)
	default:
		return cli.PrintList(env, res, res.GetTests(), testName, table)
	}
}

// runAndStep reads the optional argument RUN[/STEP].
func runAndStep(ctx context.Context, env *cli.Env, args []string) (run, step string, _ error) {
	ref, err := runview.ParseRef(runview.RunArg(args))
	if err != nil {
		return "", "", err
	}
	if ref.Attempt != 0 {
		return "", "", cli.Usagef("give a run or a step, without an attempt number")
	}
	cl, err := env.Client()
	if err != nil {
		return "", "", err
	}
	run, err = runview.ResolveRef(ctx, env, cl, ref, runview.ToRead)
	return run, ref.Step, err
}

// listTests joins the pages of a search.
func listTests(ctx context.Context, env *cli.Env, req *pb.ListTestsRequest) (*pb.ListTestsResponse, error) {
	service, err := cli.Service(env, slipwayv1connect.NewResultServiceClient)
	if err != nil {
		return nil, err
	}
	all := &pb.ListTestsResponse{Totals: &pb.TestTotals{}, LatestTotals: &pb.TestTotals{}}
	for {
		page, err := service.ListTests(ctx, req)
		if err != nil {
			return nil, err
		}
		all.Tests = append(all.Tests, page.GetTests()...)
		all.Attempts = append(all.Attempts, page.GetAttempts()...)
		all.Problems = append(all.Problems, page.GetProblems()...)
		all.Plans = append(all.Plans, page.GetPlans()...)
		all.Omitted += page.GetOmitted()
		addTotals(all.GetTotals(), page.GetTotals())
		addTotals(all.GetLatestTotals(), page.GetLatestTotals())
		if req.Before = page.GetNext(); req.GetBefore() == "" {
			return all, nil
		}
		if !env.Quiet {
			fmt.Fprintf(env.Err, "searching runs older than %s\n", req.GetBefore())
		}
	}
}

func addTotals(sum, n *pb.TestTotals) {
	sum.Passed += n.GetPassed()
	sum.Failed += n.GetFailed()
	sum.Skipped += n.GetSkipped()
	sum.Flaky += n.GetFlaky()
	sum.Missing += n.GetMissing()
}

func testName(t *pb.TestResult) string {
	return render.OneLine(strings.TrimSpace(t.GetSuite() + " " + t.GetName()))
}

// located is a message that belongs to an attempt.
type located interface {
	GetRun() string
	GetStep() string
	GetAttempt() int32
}

// where returns the attempt in the form that `slipway logs` accepts.
func where(l located) string { return fmt.Sprintf("%s/%s#%d", l.GetRun(), l.GetStep(), l.GetAttempt()) }

func printTests(w io.Writer, res *pb.ListTestsResponse) error {
	if len(res.GetAttempts()) == 0 {
		_, err := fmt.Fprint(w, "no test reports: no step that sets `tests` has finished\n", absentTests(res.GetPlans()))
		return err
	}
	places := map[string]string{}
	for _, a := range res.GetAttempts() {
		places[where(a)] = where(a) + "\t" + render.OneLine(a.GetAgent()) + "\t" + render.OneLine(parameters(a))
	}
	// render.Table is too slow for tens of thousands of rows.
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	if len(res.GetTests()) > 0 {
		fmt.Fprintln(table, "RESULT\tTEST\tTIME\tATTEMPT\tAGENT\tPARAMETERS")
	}
	var failures strings.Builder
	shown := 0
	for _, t := range res.GetTests() {
		result := t.GetResult()
		if t.GetFlaky() {
			result += " (flaky)"
		}
		fmt.Fprintf(table, "%s\t%s\t%.2fs\t%s\n", result, testName(t), t.GetSeconds(), places[where(t)])
		if text := failureText(t); t.GetResult() == "failed" && text != "" && shown < maxFailures {
			fmt.Fprintf(&failures, "\n%s failed in %s:\n%s", testName(t), where(t), indent(text))
			shown++
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if slices.ContainsFunc(res.GetAttempts(), (*pb.TestAttempt).GetTextHidden) {
		failures.WriteString("\nListing the tests of reports that may contain unmasked secrets needs the role member.\n")
	}
	failures.WriteString(absentTests(res.GetPlans()))
	summary := describeTotals(res.GetLatestTotals())
	if summary != describeTotals(res.GetTotals()) {
		summary = "The totals leave out the attempts that a later one has replaced.\n" + summary
	}
	_, err := fmt.Fprintf(w, "%s\n%s\n", &failures, summary)
	return err
}

func describeTotals(n *pb.TestTotals) string {
	text := fmt.Sprintf("%d passed, %d failed, %d skipped, %d flaky", n.GetPassed(), n.GetFailed(), n.GetSkipped(), n.GetFlaky())
	if n.GetMissing() > 0 {
		text += fmt.Sprintf(", %d missing", n.GetMissing())
	}
	return text
}

func failureText(t *pb.TestResult) string {
	if strings.Contains(t.GetDetails(), t.GetMessage()) {
		return t.GetDetails()
	}
	return strings.TrimSpace(t.GetMessage() + "\n" + t.GetDetails())
}

func parameters(a *pb.TestAttempt) string {
	var words []string
	for _, values := range []map[string]string{a.GetMatrix(), a.GetParams()} {
		for _, name := range slices.Sorted(maps.Keys(values)) {
			words = append(words, fmt.Sprintf("%s=%.40s", name, values[name]))
		}
	}
	if a.GetParamsUncertain() {
		words = append(words, "(the retry may have changed them)")
	}
	if a.GetDirty() {
		words = append(words, "(local changes)")
	}
	return cmp.Or(strings.Join(words, " "), "-")
}

// indent returns a report's text without terminal control codes.
func indent(text string) string {
	var b strings.Builder
	for line := range strings.SplitSeq(text, "\n") {
		b.WriteString("    " + render.OneLine(strings.ReplaceAll(line, "\t", "    ")) + "\n")
	}
	return b.String()
}

// warn reports what a listing lacks.
func warn(env *cli.Env, problems []*pb.ReportProblem, omitted int32) {
	for _, p := range problems {
		fmt.Fprintf(env.Err, "warning: %s: %s\n", where(p), render.OneLine(p.GetMessage()))
	}
	if omitted > 0 {
		fmt.Fprintf(env.Err, "warning: %d more do not fit in one response; name a step or use a filter\n", omitted)
	}
}

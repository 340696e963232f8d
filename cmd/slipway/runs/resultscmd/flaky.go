package resultscmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// addFlaky adds --flaky and its flags to `slipway tests`. name is the value of --name.
func addFlaky(cmd *cobra.Command, env *cli.Env, name *string) {
	var req pb.RankFlakyTestsRequest
	flags := cmd.Flags()
	flaky := flags.Bool("flaky", false, "rank the tests of all runs by how often they flake")
	flags.StringVar(&req.Since, "since", "30d", "with --flaky, cover this `PERIOD` in whole UTC days including today: 24h, 30d, 2w, or the first day as YYYY-MM-DD")
	flags.StringVar(&req.Workflow, "workflow", "", "with --flaky, count only the workflows named `WORKFLOW`")
	flags.Int32Var(&req.Limit, "limit", 100, "with --flaky, show at most `N` tests; the maximum is 10000")
	given := func(names ...string) bool { return slices.ContainsFunc(names, flags.Changed) }
	list := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case !*flaky && given("since", "workflow", "limit"):
			return cli.Usagef("--since, --workflow and --limit need --flaky")
		case !*flaky:
			return list(cmd, args)
		case len(args) > 0 || given("sha", "result", "plan"):
			return cli.Usagef("--flaky covers all runs, and takes no run, --sha, --result or --plan; for one run or commit, use --result flaky")
		}
		api, err := cli.Service(env, slipwayv1connect.NewUsageServiceClient)
		if err != nil {
			return err
		}
		req.Tenant = env.Tenant
		req.Name = *name
		res, err := api.RankFlakyTests(cmd.Context(), &req)
		if err != nil {
			return err
		}
		err = cli.PrintList(env, res, res.GetTests(), flakyName, func() error { return printFlaky(env, res.GetTests()) })
		if res.GetOmitted() > 0 {
			fmt.Fprintf(env.Err, "raise --limit to see %s\n", render.Count(res.GetOmitted(), "more test"))
		}
		for _, text := range res.GetWarnings() {
			fmt.Fprintln(env.Err, "warning: "+render.OneLine(text))
		}
		return err
	}
}

func flakyName(t *pb.FlakyTest) string {
	return render.OneLine(strings.TrimSpace(t.GetSuite() + " " + t.GetName()))
}

func printFlaky(env *cli.Env, tests []*pb.FlakyTest) error {
	if len(tests) == 0 {
		fmt.Fprintln(env.Err, "no flaky tests were found in this period")
		return nil
	}
	var rows [][]string
	for _, t := range tests {
		rows = append(rows, []string{
			fmt.Sprintf("%d of %d", t.GetFlakyRuns(), t.GetRuns()), flakyName(t),
			t.GetTenant(), cmp.Or(t.GetRepo(), "-"), t.GetWorkflow(), t.GetStep(), t.GetLastRun(),
		})
	}
	return render.Table(env.Out, []string{"FLAKY RUNS", "TEST", "TENANT", "REPOSITORY", "WORKFLOW", "STEP", "LAST RUN"}, rows)
}

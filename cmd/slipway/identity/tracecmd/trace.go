// Package tracecmd implements `slipway trace`.
package tracecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/clone"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// shortSHA is the length of commit IDs in the table.
const shortSHA = 8

// Command returns `slipway trace`.
func Command(env *cli.Env) *cobra.Command {
	var until string
	cmd := &cobra.Command{
		Use:   "trace SHA",
		Short: "Show the history of a commit, from its tests to its deployments",
		Long: `Show the history of a commit in time order: runs and their tests, the merge, releases,
approvals, policy decisions, deployments and rollbacks. It includes archived runs, and
both the head of a pull request and the commit that it was merged as. SHA can also be
a revision of the repository in this directory, such as HEAD or a branch.`,
		Example: `  slipway trace HEAD
  slipway trace 3f2a9c1 -o json`,
		Args: cli.Exactly(1, "a commit ID"),
		RunE: func(cmd *cobra.Command, args []string) error {
			sha, err := clone.Commit(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			req := &pb.TraceCommitRequest{Sha: sha, Tenant: env.Tenant}
			if until != "" {
				at, err := time.Parse(time.RFC3339, until)
				if err != nil {
					return cli.Usagef("cannot use --until %q: write a time such as 2026-01-31T12:00:00Z", until)
				}
				req.Until = timestamppb.New(at)
			}
			return trace(cmd.Context(), env, req)
		},
	}
	cmd.Flags().StringVar(&until, "until", "", "search only before this `TIME`, in RFC 3339 format")
	return cmd
}

func trace(ctx context.Context, env *cli.Env, req *pb.TraceCommitRequest) error {
	service, err := cli.Service(env, slipwayv1connect.NewAuditServiceClient)
	if err != nil {
		return err
	}
	res, err := service.TraceCommit(ctx, req)
	if err != nil {
		return err
	}
	if len(res.GetEvents()) == 0 && res.GetIncompleteBefore() == nil {
		return ci.Errorf(ci.NotFound, "there are no runs or audit entries for commit %s", req.GetSha())
	}
	err = cli.PrintList(env, res, res.GetEvents(), (*pb.TraceEvent).GetAction, func() error { return printEvents(env.Out, res) })
	for _, warning := range res.GetWarnings() {
		fmt.Fprintln(env.Err, "warning:", render.OneLine(warning))
	}
	if at := res.GetIncompleteBefore(); at != nil {
		fmt.Fprintf(env.Err, "warning: older events were not searched; continue with: slipway trace %s --until %s\n",
			render.OneLine(cmp.Or(res.GetSha(), req.GetSha())), at.AsTime().Format(time.RFC3339Nano))
	}
	return err
}

func printEvents(w io.Writer, res *pb.TraceCommitResponse) error {
	printSummary(w, res)
	var rows [][]string
	for _, e := range res.GetEvents() {
		run, details := e.GetRun(), e.GetSummary()
		if e.GetStep() != "" {
			run += "/" + e.GetStep()
		}
		if details != "" && e.GetReason() != "" {
			details += ": "
		}
		sha := e.GetSha()
		row := []string{e.GetAt().AsTime().Local().Format(time.DateTime), sha[:min(len(sha), shortSHA)], e.GetAction(), e.GetActor(), run, details + e.GetReason()}
		for i := range row {
			row[i] = cmp.Or(render.OneLine(row[i]), "-")
		}
		rows = append(rows, row)
	}
	return render.Table(w, []string{"TIME", "COMMIT", "EVENT", "ACTOR", "RUN", "DETAILS"}, rows)
}

// printSummary prints who has reviewed and approved a commit, and where it runs.
func printSummary(w io.Writer, res *pb.TraceCommitResponse) {
	var lines []string
	if len(res.GetReviewers()) > 0 {
		lines = append(lines, "Reviewed by "+strings.Join(res.GetReviewers(), ", "))
	}
	for _, d := range res.GetDeployments() {
		line := fmt.Sprintf("Runs in %s as %s %s", d.GetEnvironment(), d.GetService(), d.GetRunning())
		if d.GetRunning() == "" {
			line = fmt.Sprintf("Does not run in %s, after a promotion of %s %s", d.GetEnvironment(), d.GetService(), d.GetRelease())
		}
		if len(d.GetApprovers()) > 0 {
			line += "; approved by " + strings.Join(d.GetApprovers(), ", ")
		}
		lines = append(lines, line)
	}
	for _, line := range lines {
		fmt.Fprintln(w, render.OneLine(line))
	}
	if len(lines) > 0 {
		fmt.Fprintln(w)
	}
}

// Package searchcmd implements `slipway search`.
package searchcmd

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// Command returns `slipway search`.
func Command(env *cli.Env) *cobra.Command {
	var req pb.SearchRequest
	cmd := &cobra.Command{
		Use:   "search WORD...",
		Short: "Find runs and services by message, hash, branch or name",
		Long: `Find runs and services in all your tenants, or in the one that --tenant names. Archived runs are
included. Each word must be the start of a word in a run's commit subject, pull request title,
author, repository, branch, tag, workflow or commit hash, or in a service's name. Case is ignored.
With -o name or -o jsonl, the output has only the runs.`,
		Example: `  slipway search round refunds
  slipway search 3f9c2ab
  slipway search ci#12`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return cli.Usagef("name at least one word to search for")
			}
			search, err := cli.Service(env, slipwayv1connect.NewSearchServiceClient)
			if err != nil {
				return err
			}
			req.Query, req.Tenant = strings.ToValidUTF8(strings.Join(args, " "), " "), env.Tenant
			res, err := search.Search(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetRuns(), (*pb.Run).GetId, func() error { return printResults(env, res) })
		},
	}
	cmd.Flags().Int32Var(&req.Limit, "limit", 20, "show at most `N` runs and N services; the maximum is 100")
	return cmd
}

func printResults(env *cli.Env, res *pb.SearchResponse) error {
	var services, runs [][]string
	for _, s := range res.GetServices() {
		services = append(services, []string{s.GetName(), s.GetTenant()})
	}
	for _, r := range res.GetRuns() {
		c := r.GetChange()
		title := cmp.Or(c.GetPullRequestTitle(), c.GetSubject(), "-")
		if c.GetUnverified() { // in front, where a narrow terminal does not cut it
			title = "(unverified) " + title
		}
		runs = append(runs, []string{
			cmp.Or(r.GetName(), r.GetId()), r.GetTenant(), r.GetState(), cmp.Or(c.GetRepository(), "-"), cmp.Or(r.GetTag(), r.GetBranch(), "-"),
			cmp.Or(serviceview.Short(r.GetSha()), "-"), render.Ago(r.GetCreatedAt(), time.Now()), title,
		})
	}
	if len(services) > 0 {
		if err := render.Table(env.Out, []string{"SERVICE", "TENANT"}, services); err != nil {
			return err
		}
	}
	if len(services) > 0 && len(runs) > 0 {
		fmt.Fprintln(env.Out)
	}
	if len(runs) > 0 {
		header := []string{"RUN", "TENANT", "STATE", "REPOSITORY", "REF", "COMMIT", "CREATED", "CHANGE"}
		if err := render.Table(env.Out, header, runs); err != nil {
			return err
		}
	}
	switch {
	case len(services)+len(runs) == 0:
		fmt.Fprintln(env.Err, "nothing matches; each word must be the start of a word")
	case res.GetMore():
		fmt.Fprintln(env.Err, "there are more results; add a word or raise --limit")
	}
	return nil
}

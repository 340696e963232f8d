// Package cachecmd implements `slipway cache`.
package cachecmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// slowAfter is when a command says that it is still waiting.
const slowAfter = 3 * time.Second

// Command returns `slipway cache`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("cache", "List and remove a tenant's caches", listCommand(env), removeCommand(env))
}

func listCommand(env *cli.Env) *cobra.Command {
	var req pb.ListCachesRequest
	cmd := &cobra.Command{
		Use:     "ls [PREFIX]",
		Aliases: []string{"list"},
		Short:   "List the copies of caches on all hosts and in the bucket",
		Example: `  slipway cache ls
  slipway cache ls gomod- --trust protected`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			fleet, err := cli.Service(env, slipwayv1connect.NewFleetServiceClient)
			if err != nil {
				return err
			}
			req.Tenant = env.Tenant
			if len(args) > 0 {
				req.Prefix = args[0]
			}
			done := sayIfSlow(env)
			res, err := fleet.ListCaches(cmd.Context(), &req)
			done()
			if err != nil {
				return err
			}
			for _, gap := range res.GetGaps() {
				fmt.Fprintf(env.Err, "warning: the list is incomplete: %s\n", describe(gap))
			}
			return cli.PrintList(env, res, res.GetCaches(), (*pb.CacheCopy).GetKey, func() error {
				if len(res.GetCaches()) == 0 {
					return env.Line("no caches")()
				}
				return table(env, res.GetCaches())
			})
		},
	}
	cmd.Flags().StringVar(&req.Repo, "repo", "", "show only the caches of this `REPOSITORY`")
	cmd.Flags().StringVar(&req.Trust, "trust", "", "show only caches of this trust `LEVEL`: protected, member or untrusted")
	return cmd
}

func removeCommand(env *cli.Env) *cobra.Command {
	var req pb.RemoveCachesRequest
	cmd := &cobra.Command{
		Use:     "rm KEY",
		Aliases: []string{"remove"},
		Short:   "Remove a cache from all hosts and the bucket",
		Long: `Remove the caches with a key, in all of the tenant's repositories, scopes and trust levels.
A running step keeps its copy until it ends, and that copy is not saved. An offline host
applies the removal when it returns.

The next step can still start from another key that matches its restore prefix. To make
it start empty, remove that prefix with --prefix.`,
		Example: `  slipway cache rm gomod-4f2a9c
  slipway cache rm tool:go --repo shop/api
  slipway cache rm --prefix gomod- --dry-run`,
		Args: cli.Exactly(1, "the key of a cache"),
		RunE: func(cmd *cobra.Command, args []string) error {
			if args[0] == "" {
				return cli.Usagef("the key is empty; `slipway cache ls` lists the keys")
			}
			if cmd.Flags().Changed("repo") && req.GetRepo() == "" {
				return cli.Usagef("--repo is empty; omit it to remove the caches of all repositories")
			}
			req.Tenant = env.Tenant
			req.Key = args[0]
			return remove(cmd.Context(), env, &req)
		},
	}
	f := cmd.Flags()
	f.BoolVar(&req.Prefix, "prefix", false, "remove every key that starts with KEY")
	f.StringVar(&req.Repo, "repo", "", "remove only the caches of this `REPOSITORY`, as cache ls names it")
	f.StringVar(&req.Trust, "trust", "", "remove only caches of this trust `LEVEL`: protected, member or untrusted")
	f.BoolVar(&req.DryRun, "dry-run", false, "list what would be removed")
	return cmd
}

func remove(ctx context.Context, env *cli.Env, req *pb.RemoveCachesRequest) error {
	fleet, err := cli.Service(env, slipwayv1connect.NewFleetServiceClient)
	if err != nil {
		return err
	}
	done := sayIfSlow(env)
	res, err := fleet.RemoveCaches(ctx, req)
	done()
	if err != nil {
		return err
	}
	err = cli.PrintList(env, res, res.GetRemoved(), (*pb.CacheCopy).GetKey, func() error { return printRemoved(env, req, res.GetRemoved()) })
	if err != nil {
		return err
	}
	var missed []string
	for _, gap := range res.GetGaps() {
		switch {
		case req.GetDryRun():
			fmt.Fprintf(env.Err, "warning: the list is incomplete: %s\n", describe(gap))
		case gap.GetDeferred():
			fmt.Fprintf(env.Err, "%s; it applies the removal before it next uses a cache\n", describe(gap))
		default:
			missed = append(missed, describe(gap))
		}
	}
	if len(missed) > 0 {
		return &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("steps may still find the cache in these places:\n  %s", strings.Join(missed, "\n  "))}
	}
	return nil
}

func printRemoved(env *cli.Env, req *pb.RemoveCachesRequest, copies []*pb.CacheCopy) error {
	if len(copies) == 0 {
		return env.Line("found no copy in the places that answered")()
	}
	err := table(env, copies)
	if err != nil {
		return err
	}
	count := fmt.Sprintf("%d copies", len(copies))
	if len(copies) == 1 {
		count = "1 copy"
	}
	switch {
	case req.GetDryRun():
		return env.Line("would remove %s", count)()
	case slices.ContainsFunc(copies, (*pb.CacheCopy).GetInUse):
		return env.Line("removed %s; those in use are deleted when their steps end", count)()
	default:
		return env.Line("removed %s", count)()
	}
}

// sayIfSlow prints a note unless the returned function is called soon.
func sayIfSlow(env *cli.Env) (done func()) {
	said := make(chan struct{})
	timer := time.AfterFunc(slowAfter, func() {
		defer close(said)
		if !env.Quiet {
			fmt.Fprintln(env.Err, "waiting for the hosts and the bucket")
		}
	})
	return func() {
		if !timer.Stop() {
			<-said
		}
	}
}

func describe(gap *pb.CacheGap) string {
	if gap.GetAgent() == "" {
		return render.OneLine(gap.GetProblem())
	}
	return render.OneLine(gap.GetAgent() + ": " + gap.GetProblem())
}

func table(env *cli.Env, copies []*pb.CacheCopy) error {
	now := time.Now()
	var rows [][]string
	for _, c := range copies {
		size := "-"
		if c.Bytes != nil {
			size = render.Size(c.GetBytes())
		}
		used := render.Ago(c.GetUsedAt(), now)
		if c.GetInUse() {
			used = "in use"
		}
		scope := c.GetScope()
		if scope == c.GetRepo() {
			scope = ""
		}
		rows = append(rows, []string{c.GetKey(), c.GetTrust(), cmp.Or(scope, "-"), cmp.Or(c.GetAgent(), "(bucket)"), size, used, cmp.Or(c.GetRepo(), "-")})
	}
	return render.Table(env.Out, []string{"KEY", "TRUST", "SCOPE", "HOST", "SIZE", "USED", "REPOSITORY"}, rows)
}

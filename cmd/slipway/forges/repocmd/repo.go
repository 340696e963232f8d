// Package repocmd implements `slipway repo`.
package repocmd

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/delivery/previewview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Command returns `slipway repo`.
func Command(env *cli.Env) *cobra.Command {
	return cli.Noun("repo", "Link repositories, so that pushes and pull requests start runs",
		linkCommand(env), listCommand(env), unlinkCommand(env), deliveriesCommand(env))
}

func service(env *cli.Env) (slipwayv1connect.RepoServiceClient, error) {
	cl, err := env.Client()
	if err != nil {
		return nil, err
	}
	return slipway.Service(cl, slipwayv1connect.NewRepoServiceClient), nil
}

// Address makes the path of a local repository absolute, because the server has another
// working directory. Anything else, such as a URL or OWNER/NAME, stays as it is.
func Address(repo string) string {
	if repo == "" {
		return ""
	}
	for _, marker := range []string{".git", "HEAD"} {
		if _, err := os.Stat(filepath.Join(repo, marker)); err == nil {
			if abs, err := filepath.Abs(repo); err == nil {
				return abs
			}
		}
	}
	return repo
}

func warn(env *cli.Env, warnings []string) {
	for _, w := range warnings {
		fmt.Fprintln(env.Err, env.Style(env.Err).Paint("33", "warning:"), render.OneLine(w))
	}
}

func name(r *pb.Repo) string {
	if r.GetPath() != "" {
		return render.OneLine(r.GetName() + " (" + r.GetPath() + ")")
	}
	return render.OneLine(r.GetName())
}

// events says how Slipway learns of a repository's changes.
func events(r *pb.Repo) string {
	interval := time.Duration(r.GetPollSeconds() * float64(time.Second))
	poll := "poll every " + interval.String()
	if interval%time.Minute == 0 {
		poll = strings.TrimSuffix(poll, "0s")
	}
	if r.GetWebhookUrl() != "" {
		return "webhook, " + poll
	}
	return poll
}

func protected(r *pb.Repo) string {
	names := []string{r.GetDefaultBranch()}
	for _, glob := range r.GetProtected() {
		names = append(names, strings.TrimPrefix(glob, "refs/heads/"))
	}
	return render.OneLine(strings.Join(names, ", "))
}

func linkCommand(env *cli.Env) *cobra.Command {
	var req pb.LinkRepoRequest
	var poll time.Duration
	var tokenFile string
	var actions, leaveOut bool
	var tools, jobs []string
	cmd := &cobra.Command{
		Use:   "link URL",
		Short: "Link a repository to a tenant and install its webhook",
		Long: `Link a repository, or one directory of a monorepo, to a tenant. From then on its
pushes, tags, pull requests and schedules start the workflows in .slipway/ that
list them under "on". With --actions, they also start the GitHub Actions workflows
in .github/workflows and .gitea/workflows. Linking again replaces the other settings.

A URL on a server from "slipway forge add" gets a webhook, statuses and comments.
Any other URL is polled with plain git and the tenant's "slipway credential".
"slipway dev" also accepts a local path.`,
		Example: `  slipway repo link https://github.com/acme/api
  slipway repo link https://github.com/acme/api --actions
  slipway repo link https://github.com/acme/mono --path services/api --token-file my-token.txt
  slipway repo link git@git.example.com:acme/api.git --poll 1m --protect 'release/*'`,
		Args: cli.Exactly(1, "the repository's URL"),
		RunE: func(cmd *cobra.Command, args []string) error {
			repos, err := service(env)
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("poll") && poll <= 0 {
				return cli.Usagef("--poll must be at least 1s: polling finds the events whose webhooks were lost")
			}
			req.Tenant, req.Url, req.PollSeconds = env.Tenant, Address(args[0]), poll.Seconds()
			if cmd.Flags().Changed("actions") {
				req.Actions = &actions
			}
			if cmd.Flags().Changed("tool-cache") {
				req.ToolCache = &pb.ToolCacheSetting{Tools: tools}
			}
			if cmd.Flags().Changed("leave-out") {
				req.LeaveOut = &pb.LeaveOutSetting{Jobs: jobs}
			}
			if cmd.Flags().Changed("leave-out-unsupported") {
				req.LeaveOutUnsupported = &leaveOut
			}
			if req.ForgeToken, err = env.ReadTextFlag(cmd.Context(), "--token-file", tokenFile, "Your access token"); err != nil {
				return err
			}
			if !env.Quiet && render.IsTerminal(env.Err) {
				fmt.Fprintln(env.Err, "reading the repository...")
			}
			res, err := repos.LinkRepo(cmd.Context(), &req)
			if err != nil {
				return err
			}
			warn(env, res.GetWarnings())
			if actions && !env.Quiet {
				offerRunner(cmd.Context(), env)
			}
			r := res.GetRepo()
			return env.Print(r, r.GetId(), func() error {
				_, err := fmt.Fprintf(env.Out, "linked %s to tenant %s\nworkflows: %s\nevents:    %s\nprotected: %s\n"+
					"push a commit, then see what it started: slipway repo deliveries\n", name(r), r.GetTenant(), workflows(r), events(r), protected(r))
				return err
			})
		},
	}
	fl := cmd.Flags()
	fl.StringVar(&req.Forge, "forge", "", "forge that hosts the repository, or git for plain git (default: chosen by the URL)")
	fl.StringVar(&req.Path, "path", "", "directory of a monorepo that holds .slipway/")
	fl.BoolVar(&actions, "actions", false, "also run GitHub Actions workflows; linking again keeps this until --actions=false")
	fl.BoolVar(&leaveOut, "leave-out-unsupported", false,
		"skip Actions jobs for Windows, macOS and Arm, and run the jobs that need them; linking again keeps this")
	fl.StringSliceVar(&jobs, "leave-out", nil,
		"skip these Actions `JOBS`, each as JOB, FILE or FILE:JOB; no gate accepts a run that skips one; linking again keeps this until --leave-out=")
	fl.StringSliceVar(&tools, "tool-cache", nil,
		"give Actions jobs the caches of these `TOOLS`: "+strings.Join(ci.CacheTools(), ", ")+"; linking again keeps this until --tool-cache=")
	fl.DurationVar(&poll, "poll", 0, "interval between polls (default: 5m with a webhook, else 30s)")
	fl.BoolVar(&req.NoWebhook, "no-webhook", false, "install no webhook, and rely on polling")
	fl.StringArrayVar(&req.Protected, "protect", nil, "also protect the refs that match, as in release/* or refs/tags/v* (repeatable)")
	fl.StringArrayVar(&req.Upstreams, "upstream", nil, "let this other tenant start workflows, through on.workflow and trigger steps (repeatable)")
	fl.StringVar(&tokenFile, "token-file", "", "file with your own forge token, to prove that you administer the repository (- is standard input)")
	return cmd
}

func workflows(r *pb.Repo) string {
	var caches string
	if len(r.GetToolCache()) > 0 {
		caches = " (tool caches: " + strings.Join(r.GetToolCache(), ", ") + ")"
	}
	var leftOut string
	if len(r.GetLeaveOut()) > 0 {
		leftOut = " (left out: " + strings.Join(r.GetLeaveOut(), ", ") + ")"
	}
	if r.GetLeaveOutUnsupported() {
		return ".slipway, GitHub Actions without jobs for other systems" + leftOut + caches
	}
	if r.GetActions() {
		return ".slipway, GitHub Actions" + leftOut + caches
	}
	return ".slipway"
}

func health(r *pb.Repo) string {
	switch {
	case r.GetReadError() != "":
		return "cannot read: " + r.GetReadError()
	case r.GetReportError() != "":
		return fmt.Sprintf("cannot report (%d unsent): %s", r.GetUnsentReports(), r.GetReportError())
	case !r.GetReady():
		return "recording its refs"
	default:
		return "ok"
	}
}

func listCommand(env *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "ls",
		Aliases: []string{"list"},
		Short:   "List the linked repositories and their health",
		Args:    cli.AtMost(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			repos, err := service(env)
			if err != nil {
				return err
			}
			res, err := repos.ListRepos(cmd.Context(), &pb.ListReposRequest{Tenant: env.Tenant})
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetRepos(), (*pb.Repo).GetId, func() error {
				var rows [][]string
				for _, r := range res.GetRepos() {
					rows = append(rows, []string{name(r), r.GetTenant(), r.GetForge(), events(r), protected(r), workflows(r), health(r)})
				}
				return render.Table(env.Out, []string{"REPOSITORY", "TENANT", "FORGE", "EVENTS", "PROTECTED", "WORKFLOWS", "STATE"}, rows)
			})
		},
	}
}

func unlinkCommand(env *cli.Env) *cobra.Command {
	var req pb.UnlinkRepoRequest
	cmd := &cobra.Command{
		Use:   "unlink URL|OWNER/NAME|ID",
		Short: "Unlink a repository and remove its webhook; its runs stay",
		Args:  cli.Exactly(1, "a linked repository"),
		RunE: func(cmd *cobra.Command, args []string) error {
			repos, err := service(env)
			if err != nil {
				return err
			}
			req.Tenant, req.Repo = env.Tenant, Address(args[0])
			change := &pb.PreviewChangeRequest{Change: &pb.PreviewChangeRequest_UnlinkRepo{UnlinkRepo: &req}}
			if previewview.DryRun(cmd) {
				return previewview.Print(cmd, env, change)
			}
			res, err := repos.UnlinkRepo(cmd.Context(), &req)
			if err != nil {
				return err
			}
			warn(env, res.GetWarnings())
			r := res.GetRepo()
			return env.Print(r, r.GetId(), func() error {
				_, err := fmt.Fprintf(env.Out, "unlinked %s from tenant %s\n", name(r), r.GetTenant())
				return err
			})
		},
	}
	cmd.Flags().StringVar(&req.Path, "path", "", "linked directory, if the repository has several links")
	return previewview.WithDryRun(cmd)
}

func deliveriesCommand(env *cli.Env) *cobra.Command {
	var req pb.ListDeliveriesRequest
	cmd := &cobra.Command{
		Use:   "deliveries [URL|OWNER/NAME|ID]",
		Short: "Show recent events, and why each did or did not start a run",
		Example: `  slipway repo deliveries
  slipway repo deliveries acme/api --limit 100 -o json`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			repos, err := service(env)
			if err != nil {
				return err
			}
			req.Tenant, req.Repo = env.Tenant, Address(strings.Join(args, ""))
			res, err := repos.ListDeliveries(cmd.Context(), &req)
			if err != nil {
				return err
			}
			return cli.PrintList(env, res, res.GetDeliveries(), func(d *pb.Delivery) string { return cmp.Or(d.GetId(), d.GetEvent()) }, func() error {
				return printDeliveries(env, res.GetDeliveries())
			})
		},
	}
	cmd.Flags().StringVar(&req.Path, "path", "", "only the link of this directory")
	cmd.Flags().Int32Var(&req.Limit, "limit", 20, "maximum number of events, newest first")
	return cmd
}

func printDeliveries(env *cli.Env, all []*pb.Delivery) error {
	var b strings.Builder
	if len(all) == 0 {
		b.WriteString("no events yet; `slipway repo ls` shows whether the repository is linked and readable\n")
	}
	for _, d := range all {
		parts := []string{render.Ago(d.GetReceivedAt(), time.Now()), d.GetRepoName(), d.GetEvent()}
		if d.GetPullRequest() != 0 {
			parts = append(parts, fmt.Sprint("#", d.GetPullRequest()))
		} else if d.GetRef() != "" {
			parts = append(parts, strings.TrimPrefix(strings.TrimPrefix(d.GetRef(), "refs/heads/"), "refs/"))
		}
		if sha := d.GetSha(); sha != "" {
			parts = append(parts, sha[:min(len(sha), 7)])
		}
		if d.GetSender() != "" {
			parts = append(parts, "by "+d.GetSender())
		}
		b.WriteString(env.Style(env.Out).Bold(render.OneLine(strings.Join(parts, "  "))) + "\n")
		for _, line := range d.GetOutcome() {
			b.WriteString("  " + render.OneLine(line) + "\n")
		}
	}
	_, err := fmt.Fprint(env.Out, b.String())
	return err
}

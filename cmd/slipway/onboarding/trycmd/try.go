// Package trycmd implements `slipway try`.
package trycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/actions/actionscmd"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/cmd/slipway/workflow/workflowcmd"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/shellword"
	"github.com/slipway-ci/slipway/shared/ci"
)

// finishTimeout limits a call that an interruption must not cut short, and the wait for canceled runs.
const finishTimeout = time.Minute

// OwnFleet runs a fleet on this machine while use runs.
type OwnFleet func(ctx context.Context, env *cli.Env, use func(cli.Endpoint) error) error

// Command returns `slipway try`. Without ownFleet, it needs a configured cluster.
func Command(env *cli.Env, ownFleet OwnFleet) *cobra.Command {
	t := &try{env: env}
	cmd := &cobra.Command{
		Use:   "try [-- COMMAND...]",
		Short: "Run what a pull request of this work tree would run",
		Long: `Run the workflows that a pull request of this work tree would start, with its uncommitted changes,
and those for the push of its new branch. If there are none, run the workflow that "slipway init"
would write. With a COMMAND, run that in place of the tests, in the image that init would choose.
In a monorepo, the command covers the current project and those below it.

The command never imitates the default branch, a tag or a manual start. It leaves out and names the
jobs that deploy or need GitHub, Windows or macOS. It sets no status, and counts for no commit.
The exit code is 0 only if something ran and everything passed. Ctrl-C cancels the runs.

Without a configured cluster, it runs the fleet of "slipway dev" until it ends, and keeps its caches.
For a cluster administrator, it builds the GitHub Actions runner when a job first needs it.`,
		Example: `  slipway try
  slipway try -o json
  slipway try -- make check`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 && cmd.ArgsLenAtDash() != 0 {
				return cli.Usagef("the triggers select the workflows; run one by name with `slipway run %s --local`, or a command with `slipway try -- COMMAND`", args[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			t.command = script(args)
			ctx := cmd.Context()
			if !signal.Ignored(syscall.SIGHUP) { // a closed terminal ends the try as Ctrl-C does
				var stop context.CancelFunc
				ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
				defer stop()
			}
			return t.onSomeFleet(ctx, ownFleet)
		},
	}
	cmd.Flags().BoolVar(&t.noCache, "no-cache", false, "reuse no results, workspaces, tool caches or layers of earlier runs")
	return cmd
}

// script returns the shell's text for a command. One argument is such a text already, as for sh -c.
func script(args []string) string {
	if len(args) == 1 {
		return args[0]
	}
	var words []string
	for _, arg := range args {
		words = append(words, shellword.Quote(arg))
	}
	return strings.Join(words, " ")
}

// try is one execution of the command.
type try struct {
	env     *cli.Env
	command string
	noCache bool

	cl *slipway.Client
	// below has the projects of a monorepo below the current one.
	below []string
}

func (t *try) note(format string, args ...any) {
	if !t.env.Quiet {
		fmt.Fprintf(t.env.Err, format+"\n", args...)
	}
}

func (t *try) onSomeFleet(ctx context.Context, ownFleet OwnFleet) error {
	tree, err := worktree.Read(ctx, ".", "")
	if err != nil {
		return err
	}
	if tree == nil {
		return cli.Usagef("this directory is not in a git work tree; go to a project, or run `git init`")
	}
	_, err = t.env.Endpoint()
	needsFleet := errors.Is(err, cli.ErrNoServer) && ownFleet != nil
	if err != nil && !needsFleet {
		return err
	}
	source := prepareSource(ctx, tree) // beside the fleet's start
	defer source.close()
	if !needsFleet {
		return t.run(ctx, source)
	}
	t.note("no cluster is configured, so a fleet runs on this machine until the try ends")
	return ownFleet(ctx, t.env, func(e cli.Endpoint) error {
		t.env.OwnFleet = &e
		return t.run(ctx, source)
	})
}

func (t *try) run(ctx context.Context, source *source) (err error) {
	t.cl, err = t.env.Client()
	if err != nil {
		return err
	}
	defer t.cl.Close()
	if t.env.OwnFleet != nil {
		t.cancelAbandoned(ctx)
	}
	req, err := source.upload(ctx, t.env, t.cl)
	if err != nil {
		return err
	}
	t.below = source.below
	req.NoCache = t.noCache
	out, plan, err := t.plan(ctx, req)
	if err != nil {
		return err
	}
	if plan.GetUsesDefaultRunner() {
		err = t.buildRunner(ctx)
		if err != nil {
			return err
		}
	}
	if plan.GetEvent() != "" {
		err = t.execute(ctx, req, out)
		if err != nil {
			return err
		}
	}
	return t.report(ctx, out)
}

// call sends the request for each project, and joins the answers. With an error, it returns those that it has.
func (t *try) call(ctx context.Context, req *pb.StartTryRequest) (*pb.StartTryResponse, error) {
	dirs := []string{req.GetPath()}
	if req.GetWorkflowYaml() == "" {
		dirs = append(dirs, t.below...)
	}
	all := &pb.StartTryResponse{LacksWorkflow: true}
	for i, dir := range dirs {
		one := proto.CloneOf(req)
		one.Path, one.LinkedOnly, one.IdempotencyKey = dir, i > 0, id.New()
		res, err := slipway.Service(t.cl, slipwayv1connect.NewTryServiceClient).StartTry(ctx, one)
		if err != nil {
			return all, err
		}
		if all.GetEvent() != string(ci.OnPullRequest) {
			all.Event = cmp.Or(res.GetEvent(), all.GetEvent())
		}
		all.BaseBranch = cmp.Or(all.GetBaseBranch(), res.GetBaseBranch())
		all.Workflows = append(all.Workflows, res.GetWorkflows()...)
		all.LacksWorkflow = all.GetLacksWorkflow() && res.GetLacksWorkflow()
		all.UsesDefaultRunner = all.GetUsesDefaultRunner() || res.GetUsesDefaultRunner()
	}
	return all, nil
}

// plan asks the server what would run. If that is a generated workflow, it adds that to req.
func (t *try) plan(ctx context.Context, req *pb.StartTryRequest) (*outcome, *pb.StartTryResponse, error) {
	req.DryRun = true
	out := &outcome{}
	if t.command == "" {
		plan, err := t.call(ctx, req)
		out.decided = plan
		if err != nil || !plan.GetLacksWorkflow() {
			return out, plan, err
		}
	}
	starter, err := workflowcmd.NewStarter(ctx, t.command)
	if err != nil || starter.Exists || !starter.RunsTests {
		out.lacksTests = !starter.Exists
		return out, out.decided, err
	}
	if t.command == "" {
		t.note("no workflow is for pull requests or new branches, so this is the one that `slipway init` would write")
	}
	for _, note := range starter.Notes {
		t.note("  - %s", note)
	}
	req.WorkflowYaml = starter.Text
	out.generated, out.replaced = true, out.decided.GetWorkflows()
	out.decided, err = t.call(ctx, req)
	return out, out.decided, err
}

// buildRunner replaces the default image of GitHub Actions jobs, if the user may. Otherwise the jobs run in that image, as a pull request's would.
func (t *try) buildRunner(ctx context.Context) error {
	err := actionscmd.BuildDefaultRunner(ctx, t.env, func() {
		t.note("building the runner for GitHub Actions jobs, as `%s` does; this takes some minutes, once", actions.BuildRunner)
	})
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case ci.KindOf(err) == ci.Forbidden:
		t.note("note: jobs run in the default image, which lacks some of GitHub's tools; a cluster administrator can run `%s`", actions.BuildRunner)
	case err != nil:
		fmt.Fprintf(t.env.Err, "warning: jobs run in the default image, because the runner is not built: %v\n", err)
	}
	return nil
}

// execute starts the runs, and follows them one after another. If it fails or is interrupted, it cancels them.
func (t *try) execute(ctx context.Context, req *pb.StartTryRequest, out *outcome) (err error) {
	// After an interrupted call, the runs would be unknown.
	starting, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	req.DryRun = false
	out.decided, err = t.call(starting, req)
	started := out.started()
	if err != nil {
		t.cancel(ctx, started)
		return err
	}
	if !out.generated {
		var files []string
		for _, w := range started {
			files = append(files, render.Text(w.GetFile()))
		}
		t.note("%s starts %s", out.eventText(), strings.Join(files, ", "))
	}
	for _, w := range started {
		err = t.follow(ctx, w, len(started) > 1)
		if err != nil {
			t.cancel(ctx, started)
			return err
		}
	}
	return nil
}

func (t *try) follow(ctx context.Context, w *pb.TryWorkflow, oneOfSeveral bool) error {
	if oneOfSeveral {
		t.note("%s", t.env.Style(t.env.Err).Bold(render.Text(w.GetFile())))
	}
	for _, warning := range w.GetRun().GetWarnings() {
		t.note("warning: %s:%d: %s", render.Text(warning.GetFile()), warning.GetLine(), render.OneLine(warning.GetMessage()))
	}
	opt := runview.Options{Mode: runview.Logs, Waits: true}
	if t.env.Quiet {
		opt.Mode = runview.States
	}
	last, err := runview.Watch(ctx, t.env, t.cl, w.GetRun(), opt)
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if err == nil {
		w.Run = runview.WithAllExcerpts(ctx, t.cl, last)
	}
	return err
}

// cancel stops the unfinished runs, and waits until their steps have ended.
func (t *try) cancel(ctx context.Context, started []*pb.TryWorkflow) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	var unfinished []string
	for _, w := range started {
		if !w.GetRun().GetFinal() {
			unfinished = append(unfinished, w.GetRun().GetId())
			_, _ = t.cl.Cancel(ctx, w.GetRun().GetId(), "slipway try was interrupted", true) // the wait below shows whether it has ended
		}
	}
	if len(unfinished) > 0 {
		t.note("canceling the runs")
	}
	for _, run := range unfinished {
		_, err := t.cl.Await(ctx, run)
		if err != nil {
			fmt.Fprintf(t.env.Err, "warning: run %s may still be running; cancel it with `slipway runs cancel %[1]s`: %v\n", run, err)
		}
	}
}

// cancelAbandoned cancels the runs of tries that were killed. No other try can be using this command's fleet.
func (t *try) cancelAbandoned(ctx context.Context) {
	res, _ := t.cl.Runs().ListRuns(ctx, &pb.ListRunsRequest{Branch: ci.TryBranch, SkipArchive: true, Limit: 100}) // the next call reports an outage
	for _, run := range slices.DeleteFunc(res.GetRuns(), func(r *pb.Run) bool { return !r.GetIsTry() || r.GetFinal() }) {
		_, _ = t.cl.Cancel(ctx, run.GetId(), "its slipway try has ended", true) // it may have finished since
	}
}

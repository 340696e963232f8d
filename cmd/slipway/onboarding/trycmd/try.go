// Package trycmd implements `slipway try`.
package trycmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	"github.com/slipway-ci/slipway/cmd/slipway/workflow/workflowcmd"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/shellword"
	"github.com/slipway-ci/slipway/shared/ci"
)

// OwnFleet provides a fleet on this machine, which env finds while use runs.
type OwnFleet func(ctx context.Context, env *cli.Env, use func() error) error

// Command returns `slipway try`. Without ownFleet, it needs a configured cluster.
func Command(env *cli.Env, ownFleet OwnFleet) *cobra.Command {
	t := &try{env: env}
	cmd := &cobra.Command{
		Use:   "try [WORKFLOW[/JOB]...] [-- COMMAND...]",
		Short: "Run what a pull request of this work tree would run",
		Long: `Run the jobs that a pull request of this work tree would start, and those for the push of its new
branch. The try tests the files that "git add -A" would commit. If no workflow is for those events,
it runs the workflow that "slipway init" would write.

With a WORKFLOW or WORKFLOW/JOB, run only that and the jobs that it needs, whatever its triggers.
With a COMMAND, run that in place of the tests, in the image that init would choose.

A try has only the secrets that --secret names, and sets ACT=true. It leaves out and lists the jobs
that deploy, or that need GitHub, Windows or macOS. It sets no status, and counts for no commit.
The exit code is 0 if everything passed, and 10 if nothing failed but a job that may be a test was
left out. Ctrl-C cancels the runs.

Without a configured cluster, the command starts a fleet on this machine. On a terminal, that fleet
stays for ten idle minutes, or until "slipway dev stop".`,
		Example: `  slipway try
  slipway try --list
  slipway try ci/test --matrix node=26 --secret NPM_TOKEN
  slipway try --base release/2
  slipway try -- make check`,
		Args: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() > 0 && len(args) > cmd.ArgsLenAtDash() {
				return cli.Usagef("name workflows and jobs, or a command after --, but not both")
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if cmd.ArgsLenAtDash() == 0 {
				t.command = script(args)
			} else {
				t.names = args
			}
			err := t.check()
			if err != nil {
				return err
			}
			ctx := cmd.Context()
			if !signal.Ignored(syscall.SIGHUP) { // a closed terminal ends the try as Ctrl-C does
				var stop context.CancelFunc
				ctx, stop = signal.NotifyContext(ctx, syscall.SIGHUP)
				defer stop()
			}
			return t.onSomeFleet(ctx, ownFleet)
		},
	}
	f := cmd.Flags()
	f.BoolVarP(&t.list, "list", "l", false, "list the jobs, and run none")
	f.StringArrayVar(&t.matrix, "matrix", nil, "run only the combinations with this `KEY=VALUE` (repeatable)")
	f.StringArrayVar(&t.secrets, "secret", nil, "give the jobs the secret `NAME[=VALUE]`; without a value, your variable of that name, or else the tenant's secret (repeatable)")
	f.StringVar(&t.base, "base", "", "try a pull request to the branch `REF` (default: the repository's default branch)")
	f.BoolVar(&t.noCache, "no-cache", false, "reuse no results, workspaces, tool caches or layers of earlier runs")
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
	env *cli.Env
	choices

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
	var target *worktree.Base
	if t.base != "" {
		named, err := tree.BaseNamed(ctx, t.base)
		if err != nil {
			return err
		}
		target = &named
	}
	_, err = t.env.Endpoint()
	needsFleet := (errors.Is(err, cli.ErrNoServer) || t.env.TryFleet() != nil) && ownFleet != nil
	if err != nil && !needsFleet {
		return err
	}
	source := prepareSource(ctx, tree, target) // beside the fleet's start
	defer source.close()
	if !needsFleet {
		return t.run(ctx, source)
	}
	defer t.noteFleet()
	return ownFleet(ctx, t.env, func() error { return t.run(ctx, source) })
}

// noteFleet says that the fleet stays, if it does.
func (t *try) noteFleet() {
	fleet := t.env.TryFleet()
	if fleet != nil {
		minutes := render.Count(int64(time.Duration(fleet.IdleSeconds)*time.Second/time.Minute), "idle minute")
		t.note("%s", t.env.Style(t.env.Err).Dim("the fleet on this machine stays for "+minutes+"; `slipway dev stop` ends it"))
	}
}

func (t *try) run(ctx context.Context, source *source) (err error) {
	t.cl, err = t.env.Client()
	if err != nil {
		return err
	}
	defer t.cl.Close()
	req, err := source.upload(ctx, t.env, t.cl)
	if err != nil {
		return err
	}
	t.below = source.below
	t.addTo(req, t.note)
	out, plan, err := t.plan(ctx, req)
	if err == nil {
		err = t.checkAgainst(plan)
	}
	if err != nil {
		return err
	}
	if t.list {
		return t.printList(out)
	}
	err = checkSubmodules(source.snapshot.EditedSubmodules, plan)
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
		all.Names, all.Matched = append(all.Names, res.GetNames()...), append(all.Matched, res.GetMatched()...)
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

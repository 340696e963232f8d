// Package runcmd implements `slipway run`.
package runcmd

import (
	"bytes"
	"context"
	"fmt"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/spec"
)

// options are the flags of `slipway run`.
type options struct {
	file   string
	repo   string
	sha    string
	ref    string
	path   string
	local  bool
	follow bool
	wait   bool
	params []string
	labels []string
	only   []string
	skip   []string
	key    string

	environment  string
	changedSince string
	noCache      bool
	leaveOut     bool
}

// Command returns `slipway run`.
func Command(env *cli.Env) *cobra.Command {
	var f options
	cmd := &cobra.Command{
		Use:   "run [WORKFLOW]",
		Short: "Start a workflow run",
		Long: `Start a run of a workflow in .slipway/. You can omit WORKFLOW if there is only one, or
if one is named workflow.yaml, unless its triggers are only for other branches or tags.
A name that is not there means a GitHub Actions workflow in .github/workflows or .gitea/workflows.

By default the workflow is read from the current commit, and the agent checks out
exactly that commit. The commit, branch and repository come from git. With --local, the
command uploads the work tree instead, with its history and a new commit for its changes.
With --file, the workflow comes from any file, and no repository is needed.

With --follow or --wait, the exit code is that of the run. Ctrl-C detaches from the run
and does not cancel it.

With --repo and --ref the server reads the workflow, so no clone is needed.`,
		Example: `  slipway run --follow
  slipway run release --param dry_run=false --sha v1.2.0
  slipway run --file try.yaml --follow
  slipway run --repo https://github.com/acme/api --ref main`,
		Args: cli.AtMost(1),
		RunE: func(cmd *cobra.Command, args []string) error { return submit(cmd.Context(), env, f, args) },
	}
	fl := cmd.Flags()
	fl.StringVarP(&f.file, "file", "f", "", "read the workflow from `FILE`, or - for standard input")
	fl.StringVar(&f.repo, "repo", "", "`URL` of the repository that the agent fetches from (default from git)")
	fl.StringVar(&f.sha, "sha", "", "run this `COMMIT` (default HEAD)")
	fl.StringVar(&f.ref, "ref", "", "run this branch or tag `NAME`")
	fl.StringVar(&f.path, "path", "", "with --repo, the directory of a monorepo that holds .slipway/")
	fl.BoolVar(&f.local, "local", false, "upload and run the work tree, including uncommitted changes")
	fl.BoolVar(&f.follow, "follow", false, "stream the logs and exit with the run's exit code")
	fl.BoolVar(&f.wait, "wait", false, "wait for the run to finish and exit with its exit code")
	fl.StringArrayVar(&f.labels, "label", nil, "label the run with `KEY=VALUE`, by which lists find it (repeatable)")
	fl.StringArrayVar(&f.params, "param", nil, "set a workflow parameter as `NAME=VALUE` (repeatable)")
	fl.StringSliceVar(&f.only, "only", nil, "run only these comma-separated `STEPS`")
	fl.StringSliceVar(&f.skip, "skip", nil, "skip these comma-separated `STEPS`")
	fl.BoolVar(&f.leaveOut, "leave-out-unsupported", false, "skip Actions jobs for Windows, macOS and Arm, and run the jobs that need them")
	fl.StringVar(&f.environment, "environment", "", "use the parameters and skipped steps of this `ENVIRONMENT`")
	fl.StringVar(&f.changedSince, "changed-since", "", "decide if_changed against this `COMMIT` (default: the default branch)")
	fl.BoolVar(&f.noCache, "no-cache", false, "reuse no results of earlier runs, read no tool cache, and run every build step without the layer cache")
	fl.StringVar(&f.key, "idempotency-key", "", "return the existing run if this `KEY` was used in the last 24 hours")
	return cmd
}

func submit(ctx context.Context, env *cli.Env, f options, args []string) error {
	res, err := submitRemote(ctx, env, f, args)
	if res == nil && err == nil {
		res, err = submitLocal(ctx, env, f, args)
	}
	if err != nil {
		return err
	}
	cl, err := env.Client()
	if err != nil {
		return err
	}
	for _, w := range res.GetWarnings() {
		if !env.Quiet {
			text := w.GetMessage()
			if w.GetHint() != "" {
				text += " (" + w.GetHint() + ")"
			}
			fmt.Fprintf(env.Err, "%s %s:%d:%d: %s\n", env.Style(env.Err).Paint("33", "warning:"), w.GetFile(), w.GetLine(), w.GetColumn(), text)
		}
	}
	run := res.GetRun()
	if res.GetExisted() && !env.Quiet {
		fmt.Fprintf(env.Err, "note: run %s was started with the same --idempotency-key before; no new run is started\n", run.GetId())
	}
	if res.GetRequestDiffered() {
		fmt.Fprintln(env.Err, "warning: the run with this --idempotency-key was started by a different request; use a new key to run this one")
	}
	explainRelease(ctx, env, f, args, run)
	if f.follow {
		return runview.Follow(ctx, env, cl, run, runview.Logs)
	}
	if f.wait {
		return runview.Follow(ctx, env, cl, run, runview.States)
	}
	defer runview.PrintLink(ctx, env, cl, run)
	return env.Print(run, run.GetId(), func() error {
		if env.Quiet {
			_, err := fmt.Fprintln(env.Out, run.GetId())
			return err
		}
		_, err := fmt.Fprintf(env.Out, "run %s of %s is %s\nfollow it with: slipway runs watch %s\n", run.GetId(), run.GetWorkflow(), run.GetState(), run.GetId())
		return err
	})
}

// submitLocal sends a workflow from a file or from the work tree.
func submitLocal(ctx context.Context, env *cli.Env, f options, args []string) (*pb.SubmitRunResponse, error) {
	req, err := submitRequest(ctx, env, f, args)
	if err != nil {
		return nil, err
	}
	cl, err := env.Client()
	if err != nil {
		return nil, err
	}
	req.Tenant = env.Tenant // only now: the context that the client comes from may name it
	if f.local {
		err = attachWorkTree(ctx, env, cl, req)
		if err != nil {
			return nil, err
		}
	}
	return cl.Runs().SubmitRun(ctx, req)
}

func submitRequest(ctx context.Context, env *cli.Env, f options, args []string) (*pb.SubmitRunRequest, error) {
	params, err := cli.Pairs("--param", f.params)
	if err != nil {
		return nil, err
	}
	labels, err := cli.Pairs("--label", f.labels)
	if err != nil {
		return nil, err
	}
	req := &pb.SubmitRunRequest{
		Params: params, Labels: labels, Only: f.only, Skip: f.skip, IdempotencyKey: f.key, Environment: f.environment, NoCache: f.noCache,
		LeaveOutUnsupported: f.leaveOut, CheckTriggers: f.file == "" && len(args) == 0,
	}
	if req.IdempotencyKey == "" {
		req.IdempotencyKey = id.New() // so that a repeat on a lost answer starts nothing twice
	}
	if f.file != "" && len(args) > 0 {
		return nil, cli.Usagef("name a WORKFLOW of .slipway or a --file, not both")
	}
	if f.sha != "" && f.ref != "" {
		return nil, cli.Usagef("name the commit by --sha or by --ref, not both")
	}
	if f.local && (f.sha != "" || f.ref != "" || f.repo != "") {
		return nil, cli.Usagef("--local uploads this work tree; it cannot be used with --sha, --ref or --repo")
	}
	var tree *worktree.Tree
	if f.file == "" || f.repo == "" || len(f.sha) < 40 { // else nothing of this folder is wanted
		if tree, err = worktree.Read(ctx, ".", f.sha+f.ref); err != nil {
			return nil, err
		}
	}
	if tree == nil && (f.ref != "" || f.sha != "") && f.repo == "" {
		return nil, cli.Usagef("cannot find a commit: this directory is not in a git work tree; name the --repo too")
	}
	if err := chooseWorkflow(ctx, env, req, f, tree, args); err != nil {
		return nil, err
	}
	if err := attachIncludes(ctx, env, req, f, tree); err != nil {
		return nil, err
	}
	if err := chooseSource(ctx, env, req, f, tree); err != nil {
		return nil, err
	}
	if req.GetSha() != "" || f.local { // otherwise it is a bare file
		req.CommitSubject, req.CommitAuthor, req.RepositoryName = tree.Describe(ctx, req.GetSha())
	}
	warnOfUnmatchedPaths(ctx, env, req, f, tree)
	return req, attachChanges(ctx, req, f, tree)
}

func chooseWorkflow(ctx context.Context, env *cli.Env, req *pb.SubmitRunRequest, f options, tree *worktree.Tree, args []string) error {
	if f.file != "" {
		text, err := env.ReadWorkflow(ctx, f.file)
		if err != nil {
			return err
		}
		return setWorkflow(req, tree.NameOf(f.file), text)
	}
	if tree == nil {
		return cli.Usagef("no workflow to run: pass --file, or go to a git work tree with .slipway/*.yaml")
	}
	name := ""
	if len(args) > 0 {
		name = args[0]
	}
	file, err := tree.FindWorkflow(ctx, name, f.local)
	if err != nil {
		return err
	}
	return setWorkflow(req, file.Name, file.Text)
}

// setWorkflow puts the text into the request. What cannot travel is refused
// here, in the server's words: no text, too much of it, or bytes that are none.
func setWorkflow(req *pb.SubmitRunRequest, file string, text []byte) error {
	if !utf8.Valid(text) || len(text) > spec.MaxBytes || len(bytes.TrimSpace(text)) == 0 {
		if _, problems := spec.Parse(text, spec.Options{File: file}); problems.Err() != nil {
			return problems.Errors()
		}
	}
	req.File, req.WorkflowYaml = file, string(text)
	return nil
}

// chooseSource says what the agent checks out. A bare file outside of git
// needs no source at all.
func chooseSource(ctx context.Context, env *cli.Env, req *pb.SubmitRunRequest, f options, tree *worktree.Tree) error {
	if f.repo != "" {
		req.Repo = f.repo
		if tree == nil || f.sha != "" {
			req.Sha = f.sha
		}
		if len(req.Sha) < 40 && tree != nil {
			req.Sha = tree.SHA
		}
		if req.Sha == "" {
			return cli.Usagef("--repo needs the full commit id in --sha")
		}
		if req.GetCheckTriggers() && tree != nil && req.GetSha() == tree.SHA {
			req.Ref, req.Branch, req.Tag = tree.Ref, tree.Branch, tree.Tag
		}
		return nil
	}
	if tree == nil {
		return nil
	}
	req.Sha, req.Ref, req.Branch, req.Tag = tree.SHA, tree.Ref, tree.Branch, tree.Tag
	if f.local {
		return nil
	}
	if tree.SHA == "" {
		if f.file != "" {
			return nil
		}
		return cli.Usagef("cannot run %s: it has no commit yet; commit, or use --local", tree.Root)
	}
	e, err := env.Endpoint()
	if err != nil {
		return err
	}
	if req.Repo, err = tree.Remote(ctx, e.Local()); err != nil && f.file != "" {
		req.Sha, req.Ref, req.Branch, req.Tag = "", "", "", ""
		err = nil // a bare file runs without a checkout
	}
	if err != nil || env.Quiet {
		return err
	}
	dirty, err := tree.IsDirty(ctx)
	if dirty {
		fmt.Fprintf(env.Err, "note: the work tree has changes that the run will not see; --local ships them\n")
	}
	return err
}

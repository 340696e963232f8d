package upcmd

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// cancelTimeout bounds the calls that cancel the build after Ctrl-C.
const cancelTimeout = 10 * time.Second

// build uploads the plan's files, follows their build and returns the run if it passed.
func build(ctx context.Context, env *cli.Env, cl *slipway.Client, p *plan, tenant string, noCache bool) (*pb.Run, error) {
	archive, err := runcmd.Upload(ctx, cl, env.StoreClient(), p.upload, tenant)
	if err != nil {
		return nil, err
	}
	tree := p.upload.Tree
	dirty, err := tree.IsDirty(ctx)
	if err != nil {
		return nil, err
	}
	req := &pb.SubmitRunRequest{
		WorkflowYaml: p.buildYAML, File: p.file, Archive: archive, Tenant: tenant, IdempotencyKey: id.New(), NoCache: noCache,
		Sha: tree.SHA, Ref: tree.Ref, Branch: tree.Branch, Tag: tree.Tag, Dirty: dirty || len(p.upload.Generated) > 0,
	}
	req.CommitSubject, req.CommitAuthor, req.RepositoryName = tree.Describe(ctx, tree.SHA)
	res, err := cl.Runs().SubmitRun(ctx, req)
	if err == nil {
		progress, mode := *env, runview.Logs // standard output is for the result
		if progress.Out, progress.Output = env.Err, "table"; env.Quiet {
			mode = runview.States
		} else {
			fmt.Fprintln(env.Err, env.Style(env.Err).Dim("run "+res.GetRun().GetId()))
		}
		res.Run, err = runview.Watch(ctx, &progress, cl, res.GetRun(), runview.Options{Mode: mode, NoReasons: true, Waits: true})
	}
	switch {
	case ctx.Err() != nil:
		cancelBuild(ctx, env, cl, req, res.GetRun())
		return nil, ctx.Err()
	case err != nil:
		return nil, err
	case res.GetRun().GetState() == string(ci.RunPassed):
		return res.GetRun(), nil
	}
	return nil, cmp.Or(env.Print(res.GetRun(), res.GetRun().GetId(), func() error { return nil }), buildFailure(res.GetRun()))
}

// cancelBuild cancels the run of a request. If the response was lost, the idempotency key finds the run.
func cancelBuild(ctx context.Context, env *cli.Env, cl *slipway.Client, req *pb.SubmitRunRequest, started *pb.Run) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cancelTimeout)
	defer cancel()
	var err error
	if started == nil {
		var res *pb.SubmitRunResponse
		res, err = cl.Runs().SubmitRun(ctx, req)
		started = res.GetRun()
	}
	if err == nil {
		_, err = cl.Cancel(ctx, started.GetId(), "slipway up was interrupted", false)
	}
	if err != nil {
		fmt.Fprintf(env.Err, "cannot cancel the build: %v; `slipway runs ls` shows whether it still runs\n", err)
	} else {
		fmt.Fprintln(env.Err, "canceled the build; nothing was deployed")
	}
}

// buildFailure returns the error of a run that did not pass, with the exit code of a deployment that ends the same way.
func buildFailure(r *pb.Run) error {
	if r.GetState() == string(ci.RunCanceled) {
		return &cli.ExitError{Code: cli.ExitCanceled, Err: fmt.Errorf("the build was canceled (run %s)", r.GetId())}
	}
	failed := slices.IndexFunc(r.GetSteps(), func(s *pb.Step) bool { return s.GetState() != string(ci.StepPassed) })
	step := r.GetSteps()[max(failed, 0)]
	text := "the build failed: " + serviceview.Lines(cmp.Or(step.GetMessage(), step.GetReason(), r.GetReason()))
	if strings.Contains(text, "COPY") && strings.Contains(text, "not found") {
		text += "\nhint: files that git ignores are not uploaded, nor are untracked .env files, node_modules and virtual environments"
	}
	switch reason := ci.Reason(step.GetReason()); {
	case reason == ci.ReasonSecretMissing && strings.Contains(text, "protected ref"):
		text += "\nhint: `slipway up` cannot use protected secrets; use one without --protected, or push to a protected branch"
	case reason == ci.ReasonSecretMissing: // the message has the remedy, and the step's hint is about forks
	case reason != ci.ReasonReportedFailure && step.GetHint() != "":
		text += "\nhint: " + step.GetHint()
	}
	return &cli.ExitError{Code: cli.ExitFailed, Err: fmt.Errorf("%s\nsee its log with: slipway logs %s/%s", text, r.GetId(), step.GetId())}
}

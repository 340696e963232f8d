package runcmd

import (
	"cmp"
	"context"
	"errors"
	"strings"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/repocmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
)

// submitRemote lets the server read the workflow from --repo, so that no clone is needed.
// It returns nil, nil if the workflow is to come from this directory instead.
//
// In a work tree that has the commit, --repo can also mean "check out my commit from
// there". That meaning holds unless --ref names a ref of a linked or an unrelated
// repository that the server can read.
func submitRemote(ctx context.Context, env *cli.Env, f options, args []string) (*pb.SubmitRunResponse, error) {
	if f.repo == "" || f.file != "" || f.local || f.sha != "" && f.ref != "" {
		if f.path != "" {
			return nil, cli.Usagef("--path needs --repo, and does not go with --file or --local")
		}
		return nil, nil
	}
	tree, err := worktree.Read(ctx, ".", f.sha+f.ref)
	haveLocal := err == nil && tree != nil && f.path == ""
	if haveLocal && f.ref == "" {
		return nil, nil
	}
	if f.changedSince != "" {
		return nil, cli.Usagef("--changed-since does not apply when the server reads the workflow from --repo")
	}
	params, err := cli.Pairs("--param", f.params)
	if err != nil {
		return nil, err
	}
	labels, err := cli.Pairs("--label", f.labels)
	if err != nil {
		return nil, err
	}
	cl, err := env.Client()
	if err != nil {
		return nil, err
	}
	address := repocmd.Address(f.repo)
	res, err := slipway.Service(cl, slipwayv1connect.NewRepoServiceClient).RunRepo(ctx, &pb.RunRepoRequest{
		Tenant: env.Tenant, Repo: address, Path: f.path, Ref: f.ref + f.sha, Workflow: strings.Join(args, ""),
		Params: params, Labels: labels, Only: f.only, Skip: f.skip, IdempotencyKey: cmp.Or(f.key, id.New()), Environment: f.environment,
		LinkedOnly: haveLocal && isClone(ctx, tree, address), NoCache: f.noCache, LeaveOutUnsupported: f.leaveOut,
		CheckTriggers: len(args) == 0,
	})
	if e, ok := errors.AsType[*ci.Error](err); ok && haveLocal && (e.Field == "repo" || e.Field == "ref") {
		return nil, nil
	}
	return res, err
}

// isClone reports whether a work tree is the repository or has it as a remote.
func isClone(ctx context.Context, tree *worktree.Tree, address string) bool {
	remotes, _ := worktree.Git(ctx, tree.Root, "remote", "-v") // none, if git fails
	for _, url := range append(strings.Fields(remotes), tree.Root) {
		if url == address || ci.CanonicalRepo(url) != "" && ci.CanonicalRepo(url) == ci.CanonicalRepo(address) {
			return true
		}
	}
	return false
}

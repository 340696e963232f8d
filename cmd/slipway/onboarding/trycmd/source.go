package trycmd

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// source is a work tree as the head of a pull request. Its other fields are set once reading has ended.
type source struct {
	reading  errgroup.Group
	snapshot *worktree.Snapshot
	request  *pb.StartTryRequest
	// below has the projects of a monorepo below the current one.
	below []string
}

// prepareSource begins to read a work tree. target is the base that the user has chosen, or nil. The caller must close the result.
func prepareSource(ctx context.Context, tree *worktree.Tree, target *worktree.Base) *source {
	s := &source{request: &pb.StartTryRequest{ParentSha: tree.SHA, Path: tree.Dir(), OwnBranch: tree.Branch}}
	s.reading.Go(func() error { return s.read(ctx, tree, target) })
	return s
}

func (s *source) read(ctx context.Context, tree *worktree.Tree, target *worktree.Base) (err error) {
	req := s.request
	var describing sync.WaitGroup
	defer describing.Wait()
	describing.Go(func() {
		req.Repo = tree.Origin(ctx)
		req.CommitSubject, req.CommitAuthor, req.RepositoryName = tree.Describe(ctx, tree.SHA)
	})
	base := tree.Base(ctx)
	req.BaseBranch = base.Branch
	req.BranchCommits, err = tree.BranchCommits(ctx, base)
	if err != nil {
		return err
	}
	if target != nil {
		base, req.TargetBranch = *target, target.Branch
	}
	// A step unpacks the submodules only if it asks for them.
	s.snapshot, err = tree.Snapshot(ctx, worktree.SnapshotOptions{Base: base, PullRequest: true, Submodules: worktree.SubmodulesBesideCommit})
	if err != nil {
		return err
	}
	req.Sha, req.Dirty, req.BaseSha, req.MergeBaseSha = s.snapshot.Commit, s.snapshot.Dirty, base.Commit, s.snapshot.MergeBase
	s.below, err = s.snapshot.ProjectsBelow(ctx)
	if err != nil {
		return err
	}
	paths, known, err := s.snapshot.Changes(ctx)
	if known {
		req.Changes = &pb.ChangedFiles{Paths: paths}
	}
	return err
}

// upload sends the work tree, and returns the request that describes it.
func (s *source) upload(ctx context.Context, env *cli.Env, cl *slipway.Client) (*pb.StartTryRequest, error) {
	err := s.reading.Wait()
	if err != nil {
		return nil, err
	}
	s.request.Tenant = env.Tenant
	s.request.Archive, err = runcmd.UploadSnapshot(ctx, env, cl, s.snapshot)
	return s.request, err
}

func (s *source) close() {
	_ = s.reading.Wait() // upload reports the error
	if s.snapshot != nil {
		s.snapshot.Close()
	}
}

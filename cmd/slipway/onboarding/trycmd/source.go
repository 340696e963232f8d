package trycmd

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runcmd"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// source is a work tree as the head of a pull request. Its other fields are set once reading has ended.
type source struct {
	reading errgroup.Group
	files   worktree.Upload
	request *pb.StartTryRequest
	below   []string
}

// prepareSource begins to read a work tree. The caller must close the result.
func prepareSource(ctx context.Context, tree *worktree.Tree) *source {
	s := &source{files: worktree.Upload{Tree: tree}}
	s.reading.Go(func() error { return s.read(ctx, tree) })
	return s
}

func (s *source) read(ctx context.Context, tree *worktree.Tree) (err error) {
	s.files.Files, err = tree.Files(ctx, true) // a step unpacks the submodules only if it asks for them
	if err != nil {
		return err
	}
	s.below = tree.ProjectsBelow(ctx)
	base := tree.Base(ctx)
	s.files.History, err = tree.History(ctx, worktree.HistoryOptions{Limit: worktree.MaxHistory, PullRequest: &base})
	if err != nil {
		return fmt.Errorf("cannot make a commit of the work tree: %w", err)
	}
	s.request = &pb.StartTryRequest{
		Sha: s.files.History.Commit, ParentSha: tree.SHA, Dirty: tree.Dirty, Repo: tree.Origin(ctx), Path: tree.Dir(),
		BaseBranch: base.Branch, BaseSha: base.Commit,
	}
	s.request.CommitSubject, s.request.CommitAuthor, s.request.RepositoryName = tree.Describe(ctx, tree.SHA)
	if tree.SHA == "" {
		return nil
	}
	paths, known, err := tree.Changes(ctx, "", true)
	if known {
		s.request.Changes = &pb.ChangedFiles{Paths: paths}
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
	s.request.Archive, err = runcmd.Upload(ctx, cl, env.StoreClient(), s.files, env.Tenant, env.Err)
	return s.request, err
}

func (s *source) close() {
	_ = s.reading.Wait() // upload reports the error
	if s.files.History != nil {
		s.files.History.Close()
	}
}

package github

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

func (c *client) Log(ctx context.Context, repo, base, head string) (log forge.Log, _ error) {
	if err := check.Commits(head); err != nil {
		return log, err
	}
	if base != "" {
		if err := check.Commits(base); err != nil {
			return log, err
		}
		// Without paging, GitHub returns up to 250 commits, oldest first, and the last is head.
		diff, err := call(ctx, c, repo, func(t target) (*gh.CommitsComparison, *gh.Response, error) {
			return t.Repositories.CompareCommits(ctx, t.owner, t.name, base, head, nil)
		})
		if err == nil {
			for _, rc := range slices.Backward(diff.Commits) {
				commit := logCommit(rc.GetSHA(), rc.GetCommit(), rc.Parents)
				commit.Login = rc.GetAuthor().GetLogin()
				log.Commits = append(log.Commits, commit)
			}
			log.Incomplete = diff.GetTotalCommits() > len(log.Commits)
			return log, nil
		}
		if !errors.Is(err, forge.ErrNotFound) && !errors.Is(err, forge.ErrTooLarge) && hosted.StatusCode(err) != http.StatusUnprocessableEntity {
			return log, err
		}
	}
	commit, err := call(ctx, c, repo, func(t target) (*gh.Commit, *gh.Response, error) { return t.Git.GetCommit(ctx, t.owner, t.name, head) })
	if err != nil {
		return log, err
	}
	return forge.Log{Commits: []forge.LogCommit{logCommit(head, commit, commit.Parents)}, Incomplete: base != ""}, nil
}

func logCommit(sha string, c *gh.Commit, parents []*gh.Commit) forge.LogCommit {
	out := forge.LogCommit{
		Commit: forge.Commit{SHA: sha, Message: strings.TrimSpace(c.GetMessage()), Author: c.GetAuthor().GetName(), Time: c.GetCommitter().GetDate().Time},
		Email:  c.GetAuthor().GetEmail(),
	}
	for _, p := range parents {
		out.Parents = append(out.Parents, p.GetSHA())
	}
	return out
}

func (c *client) AllFiles(ctx context.Context, repo, commit string) (forge.Changes, error) {
	return c.objects.AllFiles(ctx, repo, commit)
}

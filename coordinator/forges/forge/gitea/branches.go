package gitea

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

func (c *client) DeleteMergedBranch(ctx context.Context, repo string, p forge.PullRequest) error {
	if !p.Merged || p.Fork {
		return nil
	}
	settings, err := get[struct {
		Deletes bool   `json:"default_delete_branch_after_merge"`
		Default string `json:"default_branch"`
	}](ctx, c.api, repo, "")
	if err != nil || !settings.Deletes || p.HeadBranch == settings.Default {
		return err
	}
	disposable, err := c.disposable(ctx, repo, p)
	if err != nil || !disposable {
		return err
	}
	open, err := c.OpenPullRequests(ctx, repo)
	if err != nil || slices.ContainsFunc(open, func(o forge.PullRequest) bool { return !o.Fork && o.HeadBranch == p.HeadBranch }) {
		return err
	}
	for _, stacked := range open {
		if stacked.BaseBranch != p.HeadBranch {
			continue
		}
		err = c.api.repo(ctx, http.MethodPatch, repo, fmt.Sprint("/pulls/", stacked.Number), map[string]string{"base": p.BaseBranch}, nil)
		if err != nil {
			return fmt.Errorf("cannot change the base of pull request %d to %s: %w", stacked.Number, p.BaseBranch, err)
		}
	}
	// A deletion cannot be conditional on the commit, so that is checked again as late as possible.
	disposable, err = c.disposable(ctx, repo, p)
	if err != nil || !disposable {
		return err
	}
	return c.api.repo(ctx, http.MethodDelete, repo, branchPath(p.HeadBranch), nil, nil)
}

// disposable reports whether the head branch of a pull request exists, is unprotected and has no later commit.
func (c *client) disposable(ctx context.Context, repo string, p forge.PullRequest) (bool, error) {
	branch, err := get[struct {
		Commit    struct{ ID string }
		Protected bool
	}](ctx, c.api, repo, branchPath(p.HeadBranch))
	if errors.Is(err, forge.ErrNotFound) {
		return false, nil
	}
	return err == nil && !branch.Protected && branch.Commit.ID == p.HeadCommit, err
}

func branchPath(branch string) string { return (&url.URL{Path: "/branches/" + branch}).EscapedPath() }

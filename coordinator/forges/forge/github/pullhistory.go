package github

import (
	"context"
	"errors"
	"slices"
	"time"

	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

// maxActivityPages bounds how far back the pushes to a long-lived branch are read.
const maxActivityPages = 5

func (c *client) Retargets(ctx context.Context, repo string, number int) (times []time.Time, _ error) {
	events, err := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.IssueEvent, *gh.Response, error) {
		return t.Issues.ListIssueEvents(ctx, t.owner, t.name, number, &page)
	})
	for _, e := range hosted.SortedBy(events, (*gh.IssueEvent).GetID) {
		// The second follows the merge of a stacked pull request's parent.
		if kind := e.GetEvent(); kind == "base_ref_changed" || kind == "automatic_base_change_succeeded" {
			times = append(times, e.GetCreatedAt().Time)
		}
	}
	return times, err
}

// Pushers reads the activity of the branch, which can go back to earlier pull requests.
func (c *client) Pushers(ctx context.Context, repo string, p forge.PullRequest) (logins []string, _ error) {
	if p.Fork { // Slipway has no access to it
		return nil, nil
	}
	var pushes []*gh.RepositoryActivity
	opts := gh.ListRepositoryActivityOptions{Ref: forge.BranchPrefix + p.HeadBranch, PerPage: maxPageSize}
	for page := 0; page == 0 || opts.After != "" && page < maxActivityPages; page++ {
		found, err := call(ctx, c, repo, func(t target) ([]*gh.RepositoryActivity, *gh.Response, error) {
			found, resp, err := t.Repositories.ListRepositoryActivities(ctx, t.owner, t.name, &opts)
			if err == nil {
				opts.After = resp.After
			}
			return found, resp, err
		})
		if errors.Is(err, forge.ErrNotFound) { // an older GitHub Enterprise Server
			return nil, nil
		} else if err != nil {
			return nil, err
		}
		pushes = append(pushes, found...)
	}
	commits, err := c.pullCommits(ctx, repo, p.Number)
	// The list is newest first. It counts from the opening of the pull request or the first push of one of its commits.
	first := -1
	for i, push := range pushes {
		own := slices.ContainsFunc(commits, func(c *gh.RepositoryCommit) bool { return c.GetSHA() == push.After })
		if own || !push.GetTimestamp().Before(p.Created) {
			first = i
		}
	}
	for _, push := range pushes[:first+1] {
		if push.ActivityType != "branch_deletion" {
			logins = append(logins, push.Actor.GetLogin())
		}
	}
	return hosted.Logins(logins), err
}

func (c *client) pullCommits(ctx context.Context, repo string, number int) ([]*gh.RepositoryCommit, error) {
	return list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.RepositoryCommit, *gh.Response, error) {
		return t.PullRequests.ListCommits(ctx, t.owner, t.name, number, &page)
	})
}

// Pusher returns the login that has moved a ref to a commit, or "" if the recent activity does not show that.
func (c *client) Pusher(ctx context.Context, repo, ref, commit string) (string, error) {
	pushes, err := call(ctx, c, repo, func(t target) ([]*gh.RepositoryActivity, *gh.Response, error) {
		// Pushers sends the same request, so only one of the two counts.
		return t.Repositories.ListRepositoryActivities(ctx, t.owner, t.name, &gh.ListRepositoryActivityOptions{Ref: ref, PerPage: maxPageSize})
	})
	for _, push := range pushes {
		if push.After == commit {
			return push.Actor.GetLogin(), nil
		}
	}
	return "", err
}

// PushedBefore reads the latest activity of the branch. Times are in whole seconds, so the same second shows nothing.
func (c *client) PushedBefore(ctx context.Context, repo string, p forge.PullRequest, comment forge.Comment) (bool, error) {
	if p.Fork { // Slipway has no access to it
		return false, nil
	}
	opts := gh.ListRepositoryActivityOptions{Ref: forge.BranchPrefix + p.HeadBranch, PerPage: 1}
	found, err := call(ctx, c, repo, func(t target) ([]*gh.RepositoryActivity, *gh.Response, error) {
		return t.Repositories.ListRepositoryActivities(ctx, t.owner, t.name, &opts)
	})
	if err != nil || len(found) == 0 || found[0].After != p.HeadCommit {
		return false, err
	}
	pushed := found[0].GetTimestamp().Time
	return !pushed.IsZero() && pushed.Before(comment.Created), nil
}

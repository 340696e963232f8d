package github

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

var _ interface {
	forge.PullUpdates
	forge.PermissionCheck
} = (*client)(nil)

// maxPullCommits is how many commits of a pull request GitHub lists.
const maxPullCommits = 250

func (c *client) Reviews(ctx context.Context, repo string, number int) (reviews []forge.Review, _ error) {
	found, err := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.PullRequestReview, *gh.Response, error) {
		return t.PullRequests.ListReviews(ctx, t.owner, t.name, number, &page)
	})
	// A review gets its ID when it is drafted, so IDs only order reviews of the same second.
	found = hosted.SortedBy(found, (*gh.PullRequestReview).GetID)
	slices.SortStableFunc(found, func(a, b *gh.PullRequestReview) int { return a.GetSubmittedAt().Compare(b.GetSubmittedAt().Time) })
	for _, r := range found {
		if state := r.GetState(); state == "APPROVED" || state == "CHANGES_REQUESTED" || state == "DISMISSED" {
			reviews = append(reviews, forge.Review{
				Author: convertUser(r.GetUser()), Commit: r.GetCommitID(), Submitted: r.GetSubmittedAt().Time,
				Approved: state == "APPROVED", Dismissed: state == "DISMISSED",
			})
		}
	}
	return reviews, err
}

func (c *client) Contributors(ctx context.Context, repo string, number int) (logins []string, _ error) {
	commits, err := c.pullCommits(ctx, repo, number)
	if len(commits) >= maxPullCommits {
		return nil, fmt.Errorf("the pull request is %w: GitHub lists only %d commits", forge.ErrTooLarge, maxPullCommits)
	}
	for _, commit := range commits {
		logins = append(logins, commit.GetAuthor().GetLogin(), commit.GetCommitter().GetLogin())
	}
	return hosted.Logins(logins), err
}

func (c *client) TeamMember(ctx context.Context, repo, team, login string) (bool, error) {
	org, slug, err := forge.SplitRepo(team)
	if err != nil {
		return false, err
	}
	membership, err := call(ctx, c, repo, func(t target) (*gh.Membership, *gh.Response, error) {
		return t.Teams.GetTeamMembershipBySlug(ctx, org, slug, url.PathEscape(login))
	})
	if errors.Is(err, forge.ErrNotFound) {
		return false, nil
	}
	return membership.GetState() == "active", err
}

// CommitStates reads commit statuses and check runs. Each needs its own permission, and
// fine-grained tokens cannot read check runs at all, so one of the two may be denied.
func (c *client) CommitStates(ctx context.Context, repo, commit string) (map[string]forge.State, error) {
	if err := check.Commits(commit); err != nil {
		return nil, err
	}
	statuses, statusErr := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.RepoStatus, *gh.Response, error) {
		combined, resp, err := t.Repositories.GetCombinedStatus(ctx, t.owner, t.name, commit, &page)
		return combined.GetStatuses(), resp, err
	})
	if statusErr != nil && !errors.Is(statusErr, forge.ErrDenied) {
		return nil, statusErr
	}
	runs, err := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.CheckRun, *gh.Response, error) {
		found, resp, err := t.Checks.ListCheckRunsForRef(ctx, t.owner, t.name, commit, &gh.ListCheckRunsOptions{ListOptions: page})
		return found.GetCheckRuns(), resp, err
	})
	if err != nil && (statusErr != nil || !errors.Is(err, forge.ErrDenied)) {
		return nil, err
	}
	states := map[string]forge.State{}
	for _, run := range hosted.SortedBy(runs, (*gh.CheckRun).GetID) {
		states[run.GetName()] = hosted.ReadState(run.GetConclusion())
	}
	for _, s := range statuses {
		// A status cannot override a check run of the same name that has not passed.
		if state, ok := states[s.GetContext()]; !ok || state == forge.StateSuccess {
			states[s.GetContext()] = hosted.ReadState(s.GetState())
		}
	}
	return states, nil
}

// PushCredentials gives an App's token all permissions of the installation, for one
// repository: a merge that touches .github/workflows needs more than Contents.
func (c *client) PushCredentials(ctx context.Context, repo string) (forge.Credentials, error) {
	owner, name, err := forge.SplitRepo(repo)
	if err != nil || c.app == nil {
		return forge.Credentials{Username: cloneUser, Password: c.token}, err
	}
	return c.app.repoCredentials(ctx, owner, name, forMerge)
}

func (c *client) Merge(ctx context.Context, repo string, number int, head string, squash bool) error {
	return c.merge(ctx, repo, number, "", &gh.PullRequestOptions{SHA: head, MergeMethod: hosted.MergeMethod(squash)})
}

func (c *client) Squash(ctx context.Context, repo string, number int, head, subject, body string) error {
	// Without a body, GitHub would list the commits' messages.
	opts := &gh.PullRequestOptions{SHA: head, MergeMethod: hosted.MergeMethod(true), CommitTitle: subject, DontDefaultIfBlank: true}
	return c.merge(ctx, repo, number, body, opts)
}

func (c *client) Rebase(ctx context.Context, repo string, number int, head string) error {
	return c.merge(ctx, repo, number, "", &gh.PullRequestOptions{SHA: head, MergeMethod: "rebase"})
}

func (c *client) merge(ctx context.Context, repo string, number int, body string, opts *gh.PullRequestOptions) error {
	if err := check.Commits(opts.SHA); err != nil {
		return err
	}
	_, err := call(ctx, c, repo, func(t target) (*gh.PullRequestMergeResult, *gh.Response, error) {
		return t.PullRequests.Merge(ctx, t.owner, t.name, number, body, opts)
	})
	return err
}

// Outdated waits a few seconds for GitHub, which computes the state on demand after the base has moved.
func (c *client) Outdated(ctx context.Context, repo string, p forge.PullRequest) (bool, error) {
	for attempt := 1; ; attempt++ {
		found, err := call(ctx, c, repo, func(t target) (*gh.PullRequest, *gh.Response, error) {
			return t.PullRequests.Get(ctx, t.owner, t.name, p.Number)
		})
		if err != nil || found.GetMergeableState() != "unknown" || attempt == 4 {
			return found.GetMergeableState() == "behind", err
		}
		if !retry.Pause(ctx, time.Second) {
			return false, fmt.Errorf("%w: %w", forge.ErrUnavailable, ctx.Err())
		}
	}
}

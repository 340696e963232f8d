package github

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path"
	"slices"
	"time"

	gh "github.com/google/go-github/v94/github"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
	"github.com/slipway-ci/slipway/coordinator/forges/ratelimit"
)

func convertPull(p *gh.PullRequest) forge.PullRequest {
	head, base := p.GetHead(), p.GetBase()
	mergeCommit := ""
	if !p.GetMergedAt().IsZero() { // before that, the field names GitHub's test merge
		mergeCommit = p.GetMergeCommitSHA()
	}
	var labels []string
	for _, label := range p.GetLabels() {
		labels = append(labels, label.GetName())
	}
	return forge.PullRequest{
		Number: p.GetNumber(), Title: p.GetTitle(), Body: p.GetBody(), Author: convertUser(p.GetUser()), WebURL: p.GetHTMLURL(),
		Open: p.GetState() == "open", Merged: !p.GetMergedAt().IsZero(), Draft: p.GetDraft(),
		Fork:     head.GetRepo().GetID() == 0 || head.GetRepo().GetID() != base.GetRepo().GetID(),
		HeadRepo: head.GetRepo().GetFullName(), HeadBranch: head.GetRef(), HeadCommit: head.GetSHA(),
		BaseBranch: base.GetRef(), BaseCommit: base.GetSHA(), MergeCommit: mergeCommit, MergedAt: p.GetMergedAt().Time,
		Created: p.GetCreatedAt().Time, Updated: p.GetUpdatedAt().Time, Labels: labels,
	}
}

func (c *client) OpenPullRequests(ctx context.Context, repo string) ([]forge.PullRequest, error) {
	found, err := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.PullRequest, *gh.Response, error) {
		return t.PullRequests.List(ctx, t.owner, t.name, &gh.PullRequestListOptions{State: "open", Sort: "created", Direction: "asc", ListOptions: page})
	})
	if err != nil {
		return nil, err
	}
	var pulls []forge.PullRequest
	for _, p := range found {
		pulls = append(pulls, convertPull(p))
	}
	return hosted.SortedBy(pulls, func(p forge.PullRequest) int { return p.Number }), nil
}

// updatesPageSize keeps the first page, which most polls end on, small.
const updatesPageSize = 20

func (c *client) UpdatedPullRequests(ctx context.Context, repo string, since time.Time) ([]forge.PullRequest, error) {
	since, size := since.Truncate(time.Second), min(c.pageSize, updatesPageSize)
	pulls, err := hosted.Pages(func(page int) (pulls []forge.PullRequest, more bool, _ error) {
		found, err := c.updatesPage(ctx, repo, page, size)
		for _, p := range found {
			if !p.Updated.Before(since) {
				pulls = append(pulls, p)
			}
		}
		return pulls, len(pulls) == size, err
	})
	return hosted.SortedBy(pulls, func(p forge.PullRequest) int { return p.Number }), err
}

// updatesPage lists pull requests, the latest update first. The caller must not modify the result.
func (c *client) updatesPage(ctx context.Context, repo string, page, size int) ([]forge.PullRequest, error) {
	return call(ctx, c, repo, func(t target) ([]forge.PullRequest, *gh.Response, error) {
		url := fmt.Sprintf("repos/%s/%s/pulls?direction=desc&page=%d&per_page=%d&sort=updated&state=all", t.owner, t.name, page, size)
		req, err := t.NewRequest(ctx, http.MethodGet, url, nil)
		if err != nil {
			return nil, nil, err
		}
		resp, err := t.BareDo(req)
		if err != nil {
			return nil, resp, err
		}
		pulls, err := hosted.DecodeOnce(resp.Body, decodePulls)
		return pulls, resp, err
	})
}

func decodePulls(body io.Reader) (pulls []forge.PullRequest, _ error) {
	var found []*gh.PullRequest
	err := json.NewDecoder(body).Decode(&found)
	for _, p := range found {
		pulls = append(pulls, convertPull(p))
	}
	return pulls, err
}

// MergedPullRequests makes the same request as a poll, so the cached page serves both.
func (c *client) MergedPullRequests(ctx context.Context, repo string, since time.Time) ([]forge.PullRequest, error) {
	pulls, err := c.UpdatedPullRequests(ctx, repo, since)
	return slices.DeleteFunc(pulls, func(p forge.PullRequest) bool { return !p.Merged }), err
}

func (c *client) PullRequest(ctx context.Context, repo string, number int) (forge.PullRequest, error) {
	p, err := call(ctx, c, repo, func(t target) (*gh.PullRequest, *gh.Response, error) {
		return t.PullRequests.Get(ctx, t.owner, t.name, number)
	})
	if err != nil {
		return forge.PullRequest{}, err
	}
	return convertPull(p), nil
}

func (c *client) PullRequestChanges(ctx context.Context, repo string, number int) (forge.Changes, error) {
	files, err := list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.CommitFile, *gh.Response, error) {
		return t.PullRequests.ListFiles(ctx, t.owner, t.name, number, &page)
	})
	if errors.Is(err, forge.ErrTooLarge) || hosted.StatusCode(err) == http.StatusUnprocessableEntity {
		return changes(files, true), nil // the diff is too large for GitHub to produce
	}
	return changes(files, len(files) >= maxPullFiles), err
}

func convertComment(c *gh.IssueComment) forge.Comment {
	return forge.Comment{
		ID: c.GetID(), Number: hosted.NumberFromURL(c.GetIssueURL()), Author: convertUser(c.GetUser()), Body: c.GetBody(), WebURL: c.GetHTMLURL(),
		Created: c.GetCreatedAt().Time, Edited: c.GetUpdatedAt().After(c.GetCreatedAt().Time),
	}
}

// onPullRequest reads the web address, which is all that distinguishes a comment on
// a pull request from one on an issue.
func onPullRequest(c *gh.IssueComment) bool { return path.Base(path.Dir(c.GetHTMLURL())) == "pull" }

// comments lists the comments of one issue, or with the number 0 those of all.
func (c *client) comments(ctx context.Context, repo string, number int, opts gh.IssueListCommentsOptions) ([]*gh.IssueComment, error) {
	return list(ctx, c, repo, func(t target, page gh.ListOptions) ([]*gh.IssueComment, *gh.Response, error) {
		opts.ListOptions = page
		return t.Issues.ListComments(ctx, t.owner, t.name, number, &opts)
	})
}

func (c *client) RecentComments(ctx context.Context, repo string, since time.Time) ([]forge.Comment, error) {
	since = since.UTC().Truncate(time.Second)
	opts := gh.IssueListCommentsOptions{Sort: new("created"), Direction: new("asc")}
	if !since.IsZero() {
		opts.Since = new(since.Add(-time.Second)) // GitHub documents the bound as exclusive
	}
	found, err := c.comments(ctx, repo, 0, opts)
	if err != nil {
		return nil, err
	}
	var comments []forge.Comment
	for _, f := range found {
		if onPullRequest(f) && !f.GetUpdatedAt().Before(since) {
			comments = append(comments, convertComment(f))
		}
	}
	return hosted.SortedBy(comments, func(c forge.Comment) int64 { return c.ID }), nil
}

func (c *client) Comment(ctx context.Context, repo string, id int64) (forge.Comment, error) {
	found, err := call(ctx, c, repo, func(t target) (*gh.IssueComment, *gh.Response, error) {
		return t.Issues.GetComment(ctx, t.owner, t.name, id)
	})
	if err == nil && !onPullRequest(found) {
		return forge.Comment{}, fmt.Errorf("pull request comment %d: %w", id, forge.ErrNotFound)
	}
	return convertComment(found), err
}

func (c *client) UpsertComment(ctx context.Context, repo string, number int, marker, body string) (int64, error) {
	text, err := hosted.MarkComment(marker, body)
	if err != nil {
		return 0, err
	}
	if number < 1 {
		return 0, fmt.Errorf("pull request %d: %w", number, forge.ErrNotFound)
	}
	if c.self.Load() == nil {
		if _, err := c.Self(ctx); err != nil {
			return 0, err
		}
	}
	self := c.self.Load()
	ctx = ratelimit.WithClass(ctx, ratelimit.Class{Writes: ratelimit.Comment})
	defer c.locks.Lock(fmt.Sprint(repo, "#", number))()
	comments, err := c.comments(ctx, repo, number, gh.IssueListCommentsOptions{})
	if err != nil {
		return 0, err
	}
	for _, old := range comments {
		// An App is matched by its login, which no user can have.
		own := self.Bot && old.GetUser().GetLogin() == self.Login || !self.Bot && old.GetUser().GetID() == self.ID
		if !own || !hosted.HasMarker(old.GetBody(), marker) {
			continue
		}
		if old.GetBody() != text {
			_, err = call(ctx, c, repo, func(t target) (*gh.IssueComment, *gh.Response, error) {
				return t.Issues.UpdateComment(ctx, t.owner, t.name, old.GetID(), gh.IssueCommentRequest{Body: text})
			})
		}
		return old.GetID(), err
	}
	created, err := call(ctx, c, repo, func(t target) (*gh.IssueComment, *gh.Response, error) {
		return t.Issues.CreateComment(ctx, t.owner, t.name, number, gh.IssueCommentRequest{Body: text})
	})
	return created.GetID(), err
}

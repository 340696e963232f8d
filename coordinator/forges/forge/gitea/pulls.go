package gitea

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

func (c *client) OpenPullRequests(ctx context.Context, repo string) ([]forge.PullRequest, error) {
	found, err := list[pullRequest](ctx, c.api, repo, "/pulls", url.Values{"state": {"open"}, "sort": {"oldest"}})
	if errors.Is(err, forge.ErrNotFound) {
		_, err = c.Repository(ctx, repo) // the repository is empty, or has pull requests turned off
	}
	if err != nil || len(found) == 0 {
		return nil, err
	}
	pulls, err := c.withFetchableHeads(ctx, repo, "refs/pull", found...)
	return hosted.SortedBy(pulls, func(p forge.PullRequest) int { return p.Number }), err
}

// mergedPageSize keeps the first page, which most calls end on, cheap for Gitea.
const mergedPageSize = 10

func (c *client) MergedPullRequests(ctx context.Context, repo string, since time.Time) ([]forge.PullRequest, error) {
	_, _, err := forge.SplitRepo(repo)
	if err != nil {
		return nil, err
	}
	since = since.Truncate(time.Second)
	pulls, err := hosted.Pages(func(page int) (closed []forge.PullRequest, more bool, _ error) {
		var found []pullRequest
		address := fmt.Sprintf("/repos/%s/pulls?state=closed&sort=recentupdate&limit=%d&page=%d", repo, mergedPageSize, page)
		header, err := c.api.send(ctx, http.MethodGet, address, nil, &found)
		for _, p := range found {
			if p.Updated.Before(since) {
				return closed, false, err
			}
			closed = append(closed, p.convert())
		}
		return closed, strings.Contains(header.Get("Link"), `rel="next"`), err
	})
	if errors.Is(err, forge.ErrNotFound) {
		_, err = c.Repository(ctx, repo) // the repository is empty, or has pull requests turned off
	}
	pulls = slices.DeleteFunc(pulls, func(p forge.PullRequest) bool { return !p.Merged })
	return hosted.SortedBy(pulls, func(p forge.PullRequest) int { return p.Number }), err
}

func (c *client) PullRequest(ctx context.Context, repo string, number int) (forge.PullRequest, error) {
	found, err := get[pullRequest](ctx, c.api, repo, fmt.Sprint("/pulls/", number))
	if err != nil {
		return forge.PullRequest{}, err
	}
	pulls, err := c.withFetchableHeads(ctx, repo, found.convert().Ref(), found)
	if err != nil {
		return forge.PullRequest{}, err
	}
	return pulls[0], nil
}

// withFetchableHeads takes each head from the pull request's ref. The API reports
// the head of the branch, which Gitea copies to that ref seconds later, just before
// it sends the webhook. Until then the list of changed files is the old one, and a
// fork's commit cannot be read from the base repository.
func (c *client) withFetchableHeads(ctx context.Context, repo, prefix string, found ...pullRequest) ([]forge.PullRequest, error) {
	heads, err := c.matchingRefs(ctx, repo, prefix)
	if err != nil {
		return nil, err
	}
	pulls := make([]forge.PullRequest, len(found))
	for i, p := range found {
		pulls[i] = p.convert()
		if head := heads[pulls[i].Ref()]; head != "" {
			pulls[i].HeadCommit = head
		}
	}
	return pulls, nil
}

func (c *client) PullRequestChanges(ctx context.Context, repo string, number int) (forge.Changes, error) {
	files, err := list[struct {
		Filename string
		Previous string `json:"previous_filename"`
	}](ctx, c.api, repo, fmt.Sprintf("/pulls/%d/files", number), nil)
	if err != nil && !errors.Is(err, forge.ErrTooLarge) {
		return forge.Changes{}, err
	}
	var paths []string
	for _, f := range files {
		paths = append(paths, f.Filename, f.Previous)
	}
	return hosted.NewChanges(paths, err != nil), nil
}

func (c *client) RecentComments(ctx context.Context, repo string, since time.Time) ([]forge.Comment, error) {
	query := url.Values{}
	if !since.IsZero() {
		query.Set("since", since.UTC().Format(time.RFC3339))
	}
	found, err := list[comment](ctx, c.api, repo, "/issues/comments", query)
	if err != nil {
		return nil, err
	}
	var comments []forge.Comment
	for _, f := range found {
		if f.PullURL != "" {
			comments = append(comments, f.convert())
		}
	}
	return hosted.SortedBy(comments, func(c forge.Comment) int64 { return c.ID }), nil
}

func (c *client) Comment(ctx context.Context, repo string, id int64) (forge.Comment, error) {
	found, err := get[comment](ctx, c.api, repo, fmt.Sprint("/issues/comments/", id))
	if err == nil && found.PullURL == "" {
		return forge.Comment{}, fmt.Errorf("pull request comment %d: %w", id, forge.ErrNotFound)
	}
	return found.convert(), err
}

func (c *client) UpsertComment(ctx context.Context, repo string, number int, marker, body string) (int64, error) {
	text, err := hosted.MarkComment(marker, body)
	if err != nil {
		return 0, err
	}
	self, err := c.cachedSelf(ctx)
	if err != nil {
		return 0, err
	}
	path, edit := fmt.Sprintf("/issues/%d/comments", number), map[string]string{"body": text}
	defer c.locks.Lock(repo + path)()
	comments, err := list[comment](ctx, c.api, repo, path, nil)
	if err != nil {
		return 0, err
	}
	for _, old := range comments {
		if old.User.ID != self.ID || !hosted.HasMarker(old.Body, marker) {
			continue
		}
		if old.Body != text {
			err = c.api.repo(ctx, http.MethodPatch, repo, fmt.Sprint("/issues/comments/", old.ID), edit, nil)
		}
		return old.ID, err
	}
	var created comment
	err = c.api.repo(ctx, http.MethodPost, repo, path, edit, &created)
	return created.ID, err
}

func (c *client) SetStatus(ctx context.Context, repo, commit string, status forge.Status) error {
	if err := check.Commits(commit); err != nil {
		return err
	}
	state, err := hosted.PlainState(status.State)
	if err != nil {
		return err
	}
	want := commitStatus{Context: hosted.Line(status.Name, 255), Description: hosted.Line(status.Description, 255), TargetURL: status.URL}
	defer c.locks.Lock(repo + commit + want.Context)()
	history, err := list[storedStatus](ctx, c.api, repo, "/statuses/"+commit, nil)
	if err != nil {
		return err
	}
	var current storedStatus
	for _, old := range history {
		if old.Context == want.Context && old.ID > current.ID {
			current = old
		}
	}
	if current.commitStatus == want && current.State == state {
		return nil
	}
	err = c.api.repo(ctx, http.MethodPost, repo, "/statuses/"+commit, struct {
		commitStatus
		State string `json:"state"`
	}{want, state}, nil)
	// Gitea answers 500 for a missing commit, which a caller would retry without end.
	if hosted.StatusCode(err) == http.StatusInternalServerError {
		if _, missing := c.tree(ctx, repo, commit); errors.Is(missing, forge.ErrNotFound) {
			return missing
		}
	}
	return err
}

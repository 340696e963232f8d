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

var _ interface {
	forge.ConflictCheck
	forge.RepositoryIDs
	forge.BranchCleanup
} = (*client)(nil)

type review struct {
	ID        int64
	User      user
	State     string
	Commit    string `json:"commit_id"`
	Dismissed bool
	Submitted time.Time `json:"submitted_at"`
}

func (c *client) Reviews(ctx context.Context, repo string, number int) (reviews []forge.Review, _ error) {
	found, err := list[review](ctx, c.api, repo, fmt.Sprintf("/pulls/%d/reviews", number), nil)
	if err != nil {
		return nil, err
	}
	// Gitea lists reviews by creation. A review that was drafted first can be submitted last, but
	// then Gitea dismisses the user's other reviews, so the one that stands is moved behind them.
	found = hosted.SortedBy(found, func(r review) int64 { return r.ID })
	for _, dismissed := range []bool{true, false} {
		for _, r := range found {
			if r.Dismissed == dismissed && (r.State == "APPROVED" || r.State == "REQUEST_CHANGES") {
				reviews = append(reviews, forge.Review{
					Author: r.User.convert(), Commit: r.Commit, Submitted: r.Submitted,
					Approved: r.State == "APPROVED", Dismissed: r.Dismissed,
				})
			}
		}
	}
	return reviews, nil
}

func (c *client) Contributors(ctx context.Context, repo string, number int) (logins []string, _ error) {
	commits, err := list[struct{ Author, Committer user }](ctx, c.api, repo, fmt.Sprintf("/pulls/%d/commits", number),
		url.Values{"verification": {"false"}, "files": {"false"}})
	for _, commit := range commits {
		logins = append(logins, commit.Author.convert().Login, commit.Committer.convert().Login)
	}
	return hosted.Logins(logins), err
}

func (c *client) TeamMember(ctx context.Context, _, name, login string) (bool, error) {
	org, name, err := forge.SplitRepo(name)
	if err != nil {
		return false, err
	}
	teams, err := hosted.Pages(func(page int) (teams []team, more bool, err error) {
		_, err = c.api.send(ctx, http.MethodGet, fmt.Sprintf("/orgs/%s/teams?limit=100&page=%d", org, page), nil, &teams)
		return teams, true, err
	})
	i := slices.IndexFunc(teams, func(t team) bool { return strings.EqualFold(t.Name, name) })
	if err == nil && i >= 0 {
		_, err = c.api.send(ctx, http.MethodGet, fmt.Sprintf("/teams/%d/members/%s", teams[i].ID, url.PathEscape(login)), nil, nil)
	}
	if errors.Is(err, forge.ErrNotFound) {
		return false, nil
	}
	return err == nil && i >= 0, err
}

func (c *client) CommitStates(ctx context.Context, repo, commit string) (map[string]forge.State, error) {
	if err := check.Commits(commit); err != nil {
		return nil, err
	}
	history, err := list[storedStatus](ctx, c.api, repo, "/statuses/"+commit, nil)
	states := map[string]forge.State{}
	for _, s := range hosted.SortedBy(history, func(s storedStatus) int64 { return s.ID }) {
		states[s.Context] = hosted.ReadState(s.State)
	}
	return states, err
}

func (c *client) PushCredentials(ctx context.Context, repo string) (forge.Credentials, error) {
	return c.CloneCredentials(ctx, repo)
}

func (c *client) Merge(ctx context.Context, repo string, number int, head string, squash bool) error {
	return c.merge(ctx, repo, number, head, map[string]any{"Do": hosted.MergeMethod(squash)})
}

func (c *client) Squash(ctx context.Context, repo string, number int, head, subject, body string) error {
	return c.merge(ctx, repo, number, head, map[string]any{"Do": hosted.MergeMethod(true), "MergeTitleField": subject, "MergeMessageField": body})
}

func (c *client) Rebase(ctx context.Context, repo string, number int, head string) error {
	return c.merge(ctx, repo, number, head, map[string]any{"Do": "rebase"})
}

func (c *client) merge(ctx context.Context, repo string, number int, head string, form map[string]any) error {
	if err := check.Commits(head); err != nil {
		return err
	}
	form["head_commit_id"] = head
	// Gitea would also delete a fork's branch, and close stacked pull requests or retarget them to the default branch.
	form["delete_branch_after_merge"] = false
	return c.api.repo(ctx, http.MethodPost, repo, fmt.Sprintf("/pulls/%d/merge", number), form, nil)
}

func (c *client) Mergeable(ctx context.Context, repo string, number int) (bool, error) {
	p, err := get[struct{ Mergeable bool }](ctx, c.api, repo, fmt.Sprintf("/pulls/%d", number))
	return p.Mergeable, err
}

func (c *client) Outdated(ctx context.Context, repo string, p forge.PullRequest) (bool, error) {
	branch, err := get[struct {
		Commit struct{ ID string }
		Rule   string `json:"effective_branch_protection_name"`
	}](ctx, c.api, repo, (&url.URL{Path: "/branches/" + p.BaseBranch}).EscapedPath())
	if err != nil || branch.Rule == "" {
		return false, err
	}
	rule, err := get[struct {
		Blocks bool `json:"block_on_outdated_branch"`
	}](ctx, c.api, repo, "/branch_protections/"+url.PathEscape(branch.Rule))
	if err != nil || !rule.Blocks {
		return false, err
	}
	missing, err := c.Log(ctx, repo, p.HeadCommit, branch.Commit.ID)
	return len(missing.Commits) > 0, err
}

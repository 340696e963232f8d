package gitea

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

type timelineEntry struct {
	ID      int64
	Type    string
	Body    string
	User    user
	Created time.Time `json:"created_at"`
}

// timeline returns a pull request's entries, oldest first. Gitea removes code comments from a page
// after cutting it, so a page in the middle can be empty. A request without a page number gets
// all entries; the later pages are for a server that answers it with the first.
func (c *client) timeline(ctx context.Context, repo string, number int) ([]timelineEntry, error) {
	seen := map[int64]bool{}
	all, err := hosted.Pages(func(page int) (entries []timelineEntry, more bool, err error) {
		path := fmt.Sprintf("/issues/%d/timeline", number)
		if page > 1 {
			path += fmt.Sprint("?page=", page)
		}
		entries, err = get[[]timelineEntry](ctx, c.api, repo, path)
		entries = slices.DeleteFunc(entries, func(e timelineEntry) bool { return seen[e.ID] })
		for _, e := range entries {
			seen[e.ID] = true
		}
		return entries, true, err
	})
	return hosted.SortedBy(all, func(e timelineEntry) int64 { return e.ID }), err
}

func (c *client) Retargets(ctx context.Context, repo string, number int) (times []time.Time, _ error) {
	entries, err := c.timeline(ctx, repo, number)
	for _, e := range entries {
		if e.Type == "change_target_branch" {
			times = append(times, e.Created)
		}
	}
	return times, err
}

// Pushers knows the pushes since the pull request was opened or retargeted. A retarget
// replaces the earlier entries with one that lists all commits.
func (c *client) Pushers(ctx context.Context, repo string, p forge.PullRequest) (logins []string, _ error) {
	entries, err := c.timeline(ctx, repo, p.Number)
	for i, e := range entries {
		afterRetarget := i > 0 && entries[i-1].Type == "change_target_branch" && entries[i-1].User == e.User
		if e.Type == "pull_push" && !afterRetarget {
			logins = append(logins, e.User.Login)
		}
	}
	return hosted.Logins(logins), err
}

// PushedBefore reads the latest push from the timeline, whose entries share their IDs with comments.
// Its body lists commits, of which the last is the new head.
func (c *client) PushedBefore(ctx context.Context, repo string, p forge.PullRequest, comment forge.Comment) (bool, error) {
	entries, err := c.timeline(ctx, repo, p.Number)
	entries = slices.DeleteFunc(entries, func(e timelineEntry) bool { return e.Type != "pull_push" })
	if err != nil || len(entries) == 0 {
		return false, err
	}
	latest := entries[len(entries)-1]
	var push struct {
		Commits []string `json:"commit_ids"`
	}
	err = json.Unmarshal([]byte(latest.Body), &push)
	if err != nil || len(push.Commits) == 0 || push.Commits[len(push.Commits)-1] != p.HeadCommit {
		return false, hosted.Classify(err)
	}
	return latest.ID < comment.ID, nil
}

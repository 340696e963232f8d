package trigger

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// describe reads the subject and author of a head's commit from the repository, and never from a
// webhook's payload. It returns only temporary errors, because a run does not depend on the texts.
func describe(ctx context.Context, client forge.Forge, r *ci.Repo, h *ci.Head) (*ci.Change, error) {
	commit, err := client.Commit(ctx, r.Name, h.Commit)
	if reconcile.Temporary(err) {
		return nil, err
	}
	// A member can name any host's acme/shop for a run, so only a linked repository is a verified source.
	c := ci.Change{Subject: commit.Message, Author: commit.Author, Verified: r.ID != ""}
	if h.Pull != nil {
		c.Title = h.Pull.Title
	}
	return ci.NewChange(c), nil
}

// pullTitle returns a pull request's title as a run stores it.
func pullTitle(p forge.PullRequest) string {
	if c := ci.NewChange(ci.Change{Title: p.Title}); c != nil {
		return c.Title
	}
	return ""
}

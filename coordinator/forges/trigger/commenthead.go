package trigger

import (
	"context"
	"fmt"
	"math"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
)

// noteLastComment records which comments are older than a new commit or base branch of a pull request.
func (w *worker) noteLastComment(ctx context.Context, c *change, old *ci.Head) error {
	p := c.head.Pull
	if old != nil && old.Commit == c.head.Commit && !decide.Retargeted(old.Pull, p.BaseBranch, p.BaseVersion) {
		return nil
	}
	last, err := w.lastComment(ctx)
	if reconcile.Temporary(err) {
		return err
	}
	if err != nil { // runs do not depend on it, and any comment may be older
		last = math.MaxInt64
	}
	// The forge may not yet list the comment that has brought the change to light.
	p.LastComment = max(last, c.delivery.Comment)
	return nil
}

// storedPull reads a pull request for a command that was checked against its stored head. If the two
// differ, the error is temporary, so that the comment is checked again.
func (w *worker) storedPull(ctx context.Context, number int) (forge.PullRequest, error) {
	pull, err := w.hosted.PullRequest(ctx, w.repo().Name, number)
	if err != nil {
		return pull, err
	}
	h := w.view().Head(w.id, ci.PullRef(number))
	moved := h.Open() && (h.Commit != pull.HeadCommit || h.Pull.BaseBranch != pull.BaseBranch)
	if moved || h.Open() != pull.Open {
		return pull, ci.Errorf(ci.Unavailable, "pull request %d has changed since its comment was read", number)
	}
	return pull, nil
}

// timeline reads what decide.CheckHead needs to know about a comment on the pull request h.
// For an open one, it asks the forge only if the comment is older than Slipway's first sight of the head.
func (w *worker) timeline(ctx context.Context, h *ci.Head, comment forge.Comment) (decide.Timeline, error) {
	t := decide.Timeline{Comment: comment.ID, Written: comment.Created.Truncate(time.Second)}
	if w.hosted == nil || (h.Open() && decide.Follows(h, comment.ID)) {
		return t, nil
	}
	pull, err := w.storedPull(ctx, comment.Number)
	if err != nil || !pull.Open {
		t.Merged = pull.MergedAt.Truncate(time.Second)
		return t, err
	}
	if h.Pull.BaseVersion != 1 {
		retargets, err := w.hosted.Retargets(ctx, w.repo().Name, pull.Number)
		if reconcile.Temporary(err) {
			return t, err
		}
		t.Retargeted = t.Written // unless the forge says otherwise
		if err == nil && len(retargets) > 0 {
			t.Retargeted = retargets[len(retargets)-1].Truncate(time.Second)
		}
	}
	t.AfterPush, err = w.hosted.PushedBefore(ctx, w.repo().Name, pull, comment)
	if reconcile.Temporary(err) {
		return t, err
	}
	return t, nil
}

// refuse answers a delegated command that no handler gets. Of several links to a repository, only the oldest posts the reason.
func (w *worker) refuse(ctx context.Context, comment forge.Comment, index int, command decide.Command, why error) (string, error) {
	summary := "refused: " + why.Error()
	all := w.view().Links(w.repo())
	if len(all) > 0 && all[0].ID != w.id {
		return summary, nil
	}
	text := fmt.Sprintf("%s was refused: %s", links.Code(command.Name), links.Code(why.Error()))
	return summary, w.reply(ctx, comment.Number, fmt.Sprintf("reply/%s/%d/%d", w.id, comment.ID, index), text)
}

package trigger

import (
	"context"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forge"
	"github.com/slipway-ci/slipway/coordinator/internal/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/forges/dependabot"
	"github.com/slipway-ci/slipway/shared/ci"
)

// pushLog is a forge that says who has pushed a commit. Only GitHub does, and only GitHub has Dependabot.
type pushLog interface {
	// Pusher returns "" if the forge does not know.
	Pusher(ctx context.Context, repo, ref, commit string) (string, error)
}

// pusher returns ci.Head.StartedBy for the new commit of a branch, a tag or a pull request of the repository itself.
func (w *worker) pusher(ctx context.Context, h *ci.Head, d *ci.Delivery) (string, error) {
	log, ok := w.forge.(pushLog)
	if !ok {
		return "", nil
	}
	_, action, _ := strings.Cut(d.Event, " ")
	isPush := d.Kind == ci.DeliveryRef || action == forge.ActionSynchronize
	if d.Sender == dependabot.Login || (isPush && d.Sender != "") {
		return d.Sender, nil
	}
	ref := h.Ref
	if h.Pull != nil {
		ref = forge.BranchPrefix + h.Pull.HeadBranch
	}
	login, err := log.Pusher(ctx, w.repo().Name, ref, h.Commit)
	if login != "" || reconcile.Temporary(err) {
		return login, err
	}
	// GitHub lists a push with a delay, and older servers not at all. The commit's author then decides, which
	// can only lower the trust level. On the default branch, Dependabot is also the author of what a user has merged.
	if ref == forge.BranchPrefix+w.repo().DefaultBranch {
		return "", nil
	}
	commit, err := w.forge.Commit(ctx, w.repo().Name, h.Commit)
	if commit.Author == dependabot.Login {
		return dependabot.Login, nil
	}
	return "", err
}

// allowDependabot runs Dependabot's commit again on behalf of a maintainer: as a pull request, and as a push of its branch.
func (w *worker) allowDependabot(ctx context.Context, c *change, login string) (string, error) {
	branch := w.view().Head(w.id, forge.BranchPrefix+c.head.Pull.HeadBranch)
	if branch.Open() && branch.Commit == c.head.Commit && dependabot.Starts(branch) {
		push := &change{head: *branch, delivery: c.delivery, by: c.by}
		push.head.StartedBy = login
		if err := w.runAgain(ctx, push, &ci.Head{Ref: branch.Ref, Commit: branch.Before}); err != nil {
			return "", err
		}
		push.delivery = nil // the caller records it
		if err := w.record(ctx, push); err != nil {
			return "", err
		}
	}
	c.head.Pull.ApprovedBy = login
	return "allowed commit " + short(c.head.Commit) + " to run with secrets", w.runAgain(ctx, c, &c.head)
}

// runAgain replaces the runs of a head whose trust level has changed.
func (w *worker) runAgain(ctx context.Context, c *change, old *ci.Head) error {
	for _, check := range c.head.Checks {
		run := w.view().Run(check.Run)
		if run == nil || run.State.Terminal() || run.Cancel != nil {
			continue
		}
		cancel := &state.CancelRun{Run: run.ID, Note: "a maintainer has allowed the commit to run with secrets"}
		_, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: c.by, Op: cancel})
		if reconcile.Temporary(err) { // any other error means that it has finished
			return err
		}
	}
	c.head.Checks = nil
	c.head.Generation++
	return w.evaluate(ctx, c, old, "")
}

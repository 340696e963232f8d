package trigger

import (
	"cmp"
	"context"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/dependabot"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// pushLog is a forge that says who has pushed a commit. Only GitHub does, and only GitHub has Dependabot.
type pushLog interface {
	// Pusher returns "" if the forge does not know.
	Pusher(ctx context.Context, repo, ref, commit string) (string, error)
}

// pusher returns ci.Head.StartedBy for the new commit of a branch, a tag or a pull request of the repository itself.
func (w *worker) pusher(ctx context.Context, h *ci.Head, d *ci.Delivery) (string, error) {
	if _, ok := w.forge.(pushLog); !ok {
		return "", nil
	}
	_, action, _ := strings.Cut(d.Event, " ")
	isPush := d.Kind == ci.DeliveryRef || action == forge.ActionSynchronize
	if d.Sender == dependabot.Login || (isPush && d.Sender != "") {
		return d.Sender, nil
	}
	return askPusher(ctx, w.forge, w.repo(), h)
}

// askPusher is pusher for a commit that no webhook describes.
func askPusher(ctx context.Context, client forge.Forge, r *ci.Repo, h *ci.Head) (string, error) {
	log, ok := client.(pushLog)
	if !ok {
		return "", nil
	}
	ref := h.Ref
	if h.Pull != nil {
		ref = forge.BranchPrefix + h.Pull.HeadBranch
	}
	login, err := log.Pusher(ctx, r.Name, ref, h.Commit)
	if login != "" || reconcile.Temporary(err) {
		return login, err
	}
	// GitHub lists a push with a delay, and older servers not at all. The commit's author then decides, which
	// can only lower the trust level. On the default branch, Dependabot is also the author of what a user has merged.
	if ref == forge.BranchPrefix+r.DefaultBranch {
		return "", nil
	}
	commit, err := client.Commit(ctx, r.Name, h.Commit)
	if commit.Author == dependabot.Login {
		return dependabot.Login, nil
	}
	return "", err
}

// distrustDependabot makes a run that a user or a trigger step starts untrusted, if Dependabot has pushed its commit.
// The default branch is exempt: it has no pull request on which a maintainer could allow the commit.
func (s *Service) distrustDependabot(ctx context.Context, client forge.Forge, r *ci.Repo, req *submit.Request) error {
	ref := cmp.Or(req.Source.Ref, req.Trigger.From)
	if req.Trust == ci.TrustUntrusted || ref == forge.BranchPrefix+r.DefaultBranch {
		return nil
	}
	h := s.cfg.Store.View().Head(r.ID, ref)
	if h == nil || h.Commit != req.Source.SHA {
		h = &ci.Head{Ref: ref, Commit: req.Source.SHA}
		var err error
		if h.StartedBy, err = askPusher(ctx, client, r, h); err != nil {
			return err
		}
	}
	if dependabot.Starts(h) {
		req.Trust = ci.TrustUntrusted
		req.Warnings = append(req.Warnings, dependabot.Warning(req.Trigger.File, h))
	}
	return nil
}

// allowDependabot runs Dependabot's commit again on behalf of a maintainer: as a pull request, and as a push of its branch.
func (w *worker) allowDependabot(ctx context.Context, c *change, login string) (string, error) {
	branch := w.view().Head(w.id, forge.BranchPrefix+c.head.Pull.HeadBranch)
	if branch.Open() && branch.Commit == c.head.Commit && dependabot.Starts(branch) {
		push := &change{head: *branch, delivery: c.delivery, by: c.by, pusher: dependabot.Login}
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

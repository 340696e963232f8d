package trigger

import (
	"context"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/dependson"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// dependencies returns the op that records a pull request's Depends-On lines, or nil if the record is current.
func (w *worker) dependencies(p forge.PullRequest) *state.SetDependencies {
	v := w.view()
	op := &state.SetDependencies{Link: w.id, Number: p.Number, MergeCommit: p.MergeCommit}
	if p.Body != "" {
		op.On = dependson.Parse(v.Repos(), w.repo(), p.Body)
	}
	op.Closed = !p.Open && !p.Merged && len(op.On) > 0
	if !op.Differs(v, w.repo()) {
		return nil
	}
	return op
}

// syncDependencies records a pull request's Depends-On lines. It also follows an edit
// after the merge, which is how a user frees a promotion from an abandoned dependency.
func (w *worker) syncDependencies(ctx context.Context, d *ci.Delivery, p forge.PullRequest) error {
	op := w.dependencies(p)
	if op == nil {
		return nil
	}
	by := ci.System
	_, action, _ := strings.Cut(d.Event, " ")
	if action == forge.ActionEdited || action == forge.ActionOpened {
		by = w.actor(d.Sender)
	}
	_, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: by, Op: op})
	if err == nil || reconcile.Temporary(err) {
		return err
	}
	d.Outcome = append(d.Outcome, "cannot record the Depends-On lines: "+err.Error())
	return nil
}

// needsComment reports whether a pull request has Depends-On lines to report, and no workflow that gives it a comment.
func (w *worker) needsComment(h *ci.Head) bool {
	return h.Open() && !h.Pull.Commented && h.Pull.Unaffected == "" && w.dependentPull(h.Pull.Number) != nil
}

// startComment gives a pull request a comment after an edit of its description.
func (w *worker) startComment(ctx context.Context, h *ci.Head) error {
	next := *h
	next.Pull = new(*h.Pull)
	next.Pull.Commented = true
	_, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: &state.AdvanceRepo{ID: w.id, Heads: []ci.Head{next}}})
	return err
}

// syncClosed reads the closed pull requests whose lines hold a promotion. No list of the forge has their edits.
func (w *worker) syncClosed(ctx context.Context) error {
	if w.hosted == nil {
		return nil
	}
	graph := state.GraphOf(w.view())
	for _, d := range graph.Dependents(w.repo()) {
		if !d.Closed || !holdsPromotion(w.view(), graph.Name(d.Pull)) {
			continue
		}
		p, err := w.hosted.PullRequest(ctx, w.repo().Name, d.Pull.Number)
		if err == nil {
			err = w.syncDependencies(ctx, &ci.Delivery{}, p)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func holdsPromotion(v *state.View, pull string) bool {
	for _, p := range v.OpenPromotions() {
		for _, c := range p.Decision.Verdict.Unmet() {
			if c.Of.Text == pull {
				return true
			}
		}
	}
	return false
}

package trigger

import (
	"context"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forge"
	"github.com/slipway-ci/slipway/coordinator/internal/dependson"
	"github.com/slipway-ci/slipway/coordinator/internal/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// dependencies returns the op that records a pull request's Depends-On lines, or nil if the record is current.
func (w *worker) dependencies(p forge.PullRequest) *state.SetDependencies {
	v := w.view()
	op := &state.SetDependencies{Link: w.id, Number: p.Number, MergeCommit: p.MergeCommit}
	mayShip := p.Open || p.Merged
	if mayShip && p.Body != "" {
		op.On = dependson.Parse(v.Repos(), w.repo(), p.Body)
	}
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
	err := w.proposeDependencies(ctx, by, op)
	if err == nil || reconcile.Temporary(err) {
		return err
	}
	d.Outcome = append(d.Outcome, "cannot record the Depends-On lines: "+err.Error())
	return nil
}

// proposeDependencies changes the record of a pull request. A cluster with an older coordinator
// refuses that as unavailable until its upgrade. The error is then not temporary, so that runs still start.
func (w *worker) proposeDependencies(ctx context.Context, by ci.Actor, op state.Op) error {
	_, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: by, Op: op})
	if ci.KindOf(err) == ci.Unavailable && w.view().Level() < state.Needs(op) {
		return ci.Errorf(ci.Unsupported, "%s", err.Error())
	}
	return err
}

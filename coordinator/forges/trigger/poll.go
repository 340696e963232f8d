package trigger

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// pollEvent is the Event of deliveries that Slipway records for what it found itself.
	pollEvent = "poll"
	// headsPerOp keeps a log entry small when a repository is first recorded.
	headsPerOp = 200
	// maxPollFailures is how many items may fail in a row before a poll gives up.
	maxPollFailures = 3
)

// poll compares all refs, pull requests and comments with the state. For plain git it is
// the source of events; for a forge it finds those whose deliveries were lost.
func (w *worker) poll(ctx context.Context) error {
	var refs []forge.Ref
	var pulls []forge.PullRequest
	started, all := time.Now(), false
	err := within(ctx, func(ctx context.Context) (err error) {
		if refs, err = w.forge.Refs(ctx, w.repo().Name); err != nil {
			return err
		}
		pulls, all, err = w.listPulls(ctx)
		return err
	})
	if err != nil {
		return err
	}
	refs = slices.DeleteFunc(refs, func(r forge.Ref) bool { return !forge.IsRef(r.Name) || !printable(r.Name) })
	if !w.repo().Ready {
		return within(ctx, func(ctx context.Context) error { return w.baseline(ctx, refs, pulls) })
	}
	err = w.each(ctx, w.differences(refs, pulls, all), w.process)
	if err == nil || !reconcile.Temporary(err) { // a lasting failure is tried again with the next list of all
		w.pulls.last = w.view().Clock().Settled(started)
		if all {
			w.pulls.all = started
		}
	}
	if errors.Is(err, forge.ErrRateLimited) {
		return err
	}
	// A list of updates has the merged pull requests too.
	if all || w.repo().MergesError != "" || slices.ContainsFunc(pulls, func(p forge.PullRequest) bool { return p.Merged }) {
		err = cmp.Or(err, within(ctx, func(ctx context.Context) error { return w.syncMerges(ctx, &ci.Delivery{}) }))
	}
	err = cmp.Or(err, within(ctx, w.syncClosed))
	return cmp.Or(err, w.pollComments(ctx), within(ctx, func(ctx context.Context) error { return w.cfg.Links.RepairWebhook(ctx, w.repo()) }))
}

// differences returns a delivery for each ref and pull request that differs from its head.
func (w *worker) differences(refs []forge.Ref, pulls []forge.PullRequest, allPulls bool) (found []ci.Delivery) {
	v, listed := w.view(), map[string]bool{}
	for _, r := range refs {
		listed[r.Name] = true
		if decide.Ref(v.Head(w.id, r.Name), r.Name, r.Commit) != nil {
			found = append(found, ci.Delivery{Kind: ci.DeliveryRef, Event: pollEvent, Ref: r.Name})
		}
	}
	for _, p := range pulls {
		listed[p.Ref()] = true
		h := v.Head(w.id, p.Ref())
		if next, _ := decide.Pull(h, pullState(p)); next != nil || w.hasActivity(h, p) || w.dependencies(p) != nil {
			found = append(found, ci.Delivery{Kind: ci.DeliveryPullRequest, Event: pollEvent, PullRequest: p.Number})
		}
	}
	for _, h := range v.Heads(w.id) {
		switch {
		case listed[h.Ref] || !h.Open() || h.Pull != nil && !allPulls:
		case h.Pull != nil:
			found = append(found, ci.Delivery{Kind: ci.DeliveryPullRequest, Event: pollEvent, PullRequest: h.Pull.Number})
		default:
			found = append(found, ci.Delivery{Kind: ci.DeliveryRef, Event: pollEvent, Ref: h.Ref})
		}
	}
	return found
}

// each processes what a poll found and returns the first error. One broken ref must not
// hide the others, so it stops only when the forge seems to be unavailable.
func (w *worker) each(ctx context.Context, found []ci.Delivery, process func(context.Context, *ci.Delivery) error) (first error) {
	failures := 0
	for i := range found {
		err := within(ctx, func(ctx context.Context) error { return process(ctx, &found[i]) })
		if err == nil {
			failures = 0
			continue
		}
		err = fmt.Errorf("%s: %w", cmp.Or(found[i].Ref, ci.PullRef(found[i].PullRequest)), err)
		if first = cmp.Or(first, err); reconcile.Temporary(err) {
			failures++
		}
		if failures == maxPollFailures || errors.Is(err, forge.ErrRateLimited) {
			return err
		}
	}
	return first
}

// baseline records what a newly linked repository already has, without starting runs.
func (w *worker) baseline(ctx context.Context, refs []forge.Ref, pulls []forge.PullRequest) error {
	if n := len(refs) + len(pulls); n > state.MaxHeads {
		return fmt.Errorf("the repository has %d branches, tags and pull requests, the maximum is %d", n, state.MaxHeads)
	}
	lastComment, err := w.lastComment(ctx)
	if err != nil {
		return err
	}
	var heads []ci.Head
	for _, r := range refs {
		if w.view().Head(w.id, r.Name) == nil {
			heads = append(heads, *decide.Ref(nil, r.Name, r.Commit))
		}
	}
	for _, p := range pulls {
		if h, _ := decide.Pull(nil, pullState(p)); h != nil && w.view().Head(w.id, h.Ref) == nil {
			h.Pull.LastComment, h.Pull.Title = lastComment, pullTitle(p)
			h.Pull.Details, h.Pull.Author = w.details(p), p.Author.Login
			heads = append(heads, *h)
		}
	}
	for part := range slices.Chunk(heads, headsPerOp) {
		if err := w.advance(ctx, ci.System, &state.AdvanceRepo{Heads: part}); err != nil {
			return err
		}
	}
	if err := w.automate(ctx); err != nil {
		return err
	}
	return w.advance(ctx, ci.System, &state.AdvanceRepo{Ready: true})
}

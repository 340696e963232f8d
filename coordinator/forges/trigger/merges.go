package trigger

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// firstMergeSpan is how far back a link looks for merges if it has never listed them.
const firstMergeSpan = 24 * time.Hour

// syncMerges records the Depends-On lines of the pull requests that were merged or edited since
// the last call, and follows them into other branches. It precedes the runs of each push, so a
// promotion's gate knows a pull request for which no event has arrived. It returns only temporary
// errors: any other must not stop the push. It closes that gate instead, until a later call has covered the same time.
func (w *worker) syncMerges(ctx context.Context, d *ci.Delivery) error {
	if w.hosted == nil {
		return nil
	}
	started := time.Now()
	if w.pulls.merges.IsZero() {
		w.pulls.merges = w.storedMergesRead(started)
	}
	err := w.readMerges(ctx, w.pulls.merges.Add(-updateLag))
	switch {
	case err == nil:
		w.pulls.merges = w.view().Clock().Settled(started)
		return w.setMergesError(ctx, "")
	case !reconcile.Temporary(err):
		d.Outcome = append(d.Outcome, "cannot record the Depends-On lines of merged pull requests: "+err.Error())
		return w.setMergesError(ctx, ci.Cut(err.Error(), 200))
	}
	return err
}

func (w *worker) setMergesError(ctx context.Context, text string) error {
	if w.repo().MergesError == text {
		return nil
	}
	_, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: &state.SetRepoError{ID: w.id, Merges: true, Text: text}})
	return err
}

// storedMergesRead returns up to when an earlier leader has listed the merges.
func (w *worker) storedMergesRead(now time.Time) time.Time {
	var latest int64
	for _, h := range w.view().Heads(w.id) {
		if !walltime.Future(time.Unix(h.MergesRead, 0), now) {
			latest = max(latest, h.MergesRead)
		}
	}
	if latest > 0 {
		return time.Unix(latest, 0)
	}
	since := now.Add(-min(firstMergeSpan, now.Sub(w.linkedAt())))
	// A link that replaces another also covers the time without a link.
	v := w.view()
	for _, name := range v.ServiceNames(w.repo().Tenant) {
		releases := v.Releases(name)
		i := slices.IndexFunc(releases, func(r *service.Release) bool { return r.Repo != w.id && r.Link == w.repo().Key() })
		if i >= 0 && releases[i].CreatedAt.Add(-firstMergeSpan).Before(since) {
			since = releases[i].CreatedAt.Add(-firstMergeSpan)
		}
	}
	return since
}

func (w *worker) readMerges(ctx context.Context, since time.Time) error {
	merged, err := w.hosted.MergedPullRequests(ctx, w.repo().Name, since)
	if err != nil {
		return err
	}
	earliest := since
	for _, p := range merged {
		op := w.dependencies(p)
		if op != nil {
			_, err = w.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
			if err != nil {
				return err
			}
		}
		record := w.dependentPull(p.Number)
		if record == nil {
			continue
		}
		_, err = w.land(ctx, record, p)
		if err != nil {
			return err
		}
		// The lines may have been added after its base branch was merged too.
		if p.BaseBranch != w.repo().DefaultBranch && p.MergedAt.Before(earliest) {
			earliest = p.MergedAt
		}
	}
	if earliest.Before(since) {
		merged, err = w.hosted.MergedPullRequests(ctx, w.repo().Name, earliest)
		if err != nil {
			return err
		}
	}
	return w.followMerges(ctx, merged)
}

func (w *worker) dependentPull(number int) *state.DependentPull {
	return state.GraphOf(w.view()).DependentPull(state.PullOf(w.repo(), number))
}

func landingOf(p forge.PullRequest) state.Landing {
	return state.Landing{Branch: p.BaseBranch, Commit: p.MergeCommit, At: p.MergedAt.UTC().Truncate(time.Second)}
}

// land records that the merge of p has brought a pull request into p's base branch. It reports whether that was new.
func (w *worker) land(ctx context.Context, d *state.DependentPull, p forge.PullRequest) (bool, error) {
	op := &state.LandPull{Link: w.id, Number: d.Pull.Number, Landing: landingOf(p)}
	if !d.Lacks(op.Landing) {
		return false, nil
	}
	_, err := w.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err == nil, err
}

// followMerges adds each merge to the records whose changes it has carried on. One landing can
// reveal the next, in any order of the list.
func (w *worker) followMerges(ctx context.Context, merged []forge.PullRequest) error {
	commits := map[int][]forge.LogCommit{}
	for again := true; again; {
		again = false
		for _, d := range state.GraphOf(w.view()).Dependents(w.repo()) {
			for _, p := range merged {
				carried, err := w.carries(ctx, p, d, commits)
				if err == nil && carried {
					carried, err = w.land(ctx, d, p)
				}
				if err != nil {
					return err
				}
				again = again || carried
			}
		}
	}
	return nil
}

// carries reports whether the head of p had the changes of an earlier pull request: it is a branch
// that they had landed in, which also holds after a rebase, or it contains such a merge. From the
// default branch, which most others merge in, they are followed only by name into protected ones.
// commits caches the commits of each p.
func (w *worker) carries(ctx context.Context, p forge.PullRequest, d *state.DependentPull, commits map[int][]forge.LogCommit) (bool, error) {
	if len(d.Landings) == 0 || !d.Lacks(landingOf(p)) {
		return false, nil
	}
	from := d.LandingIn(p.HeadBranch)
	byName := !p.Fork && from != nil && !p.MergedAt.Before(from.At)
	if d.LandingIn(w.repo().DefaultBranch) != nil {
		return byName && decide.Trust(w.repo(), &ci.Head{Ref: forge.BranchPrefix + p.BaseBranch}) == ci.TrustProtected, nil
	}
	if byName {
		return true, nil
	}
	own, read := commits[p.Number]
	if !read {
		log, err := w.forge.Log(ctx, w.repo().Name, p.BaseCommit, p.HeadCommit)
		if err != nil && !errors.Is(err, forge.ErrNotFound) { // the forge may have pruned the commits
			return false, fmt.Errorf("pull request %d: %w", p.Number, err)
		}
		own = log.Commits
		commits[p.Number] = own
	}
	return slices.ContainsFunc(own, func(c forge.LogCommit) bool {
		return slices.ContainsFunc(d.Landings, func(l state.Landing) bool { return l.Commit == c.SHA })
	}), nil
}

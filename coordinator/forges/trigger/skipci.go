package trigger

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
)

// omit marks the runs that h is about to start as omitted, if its commits ask for that.
func (w *worker) omit(ctx context.Context, h, old *ci.Head) error {
	starts := func(c ci.Check) bool { return c.State == ci.CheckRun && c.Run == "" }
	// A release tool tags its own marked commit and expects the tag's run. At an unchanged
	// commit, a user has asked for the runs.
	if decide.Kind(h) == ci.OnTag || old.Open() && old.Commit == h.Commit || !slices.ContainsFunc(h.Checks, starts) {
		return nil
	}
	if marked, err := w.allMarked(ctx, h, old); err != nil || !marked {
		return err
	}
	for i, c := range h.Checks {
		if starts(c) {
			h.Checks[i].State, h.Checks[i].Message = ci.CheckOmitted, "the commit message says [skip ci]"
		}
	}
	return nil
}

// allMarked reports whether every new commit of h has the marker. One event can bring
// several pushes, and a marked one must not hide those before it.
func (w *worker) allMarked(ctx context.Context, h, old *ci.Head) (bool, error) {
	commit, err := w.forge.Commit(ctx, w.repo().Name, h.Commit)
	if err != nil || !decide.SkipsCI(commit.Message) {
		return false, err
	}
	if !old.Open() && h.Pull != nil {
		old = w.view().Head(w.id, forge.BranchPrefix+h.Pull.BaseBranch)
	} else if !old.Open() {
		old = w.defaultHead()
	}
	if !old.Open() {
		return true, nil
	}
	log, err := w.forge.Log(ctx, w.repo().Name, old.Commit, h.Commit)
	if err != nil {
		return false, err
	}
	unmarked := func(c forge.LogCommit) bool { return !decide.SkipsCI(c.Message) }
	// The marker of a merge commit covers the commits that it merges.
	if i := slices.IndexFunc(log.Commits, func(c forge.LogCommit) bool { return c.SHA == h.Commit }); i >= 0 {
		if parents := log.Commits[i].Parents; len(parents) > 1 && parents[0] == old.Commit {
			return true, nil
		}
	}
	return !log.Incomplete && len(log.Commits) > 0 && !slices.ContainsFunc(log.Commits, unmarked), nil
}

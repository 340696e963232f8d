package merge

import (
	"context"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/merge/sequence"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// reproduces reports whether a speculative test holds for a commit of the base branch, which the forge has built
// from other commits than the queue did. The bases must match too, because path filters chose the workflows
// by the difference from the base. A comparison that fails permanently leads to a new test.
func (w *pull) reproduces(ctx context.Context, p *policy.Pull, base string) (same bool, _ error) {
	trees, err := w.cfg.Links.Trees(ctx, w.link)
	if err == nil {
		same, err = trees.SameTree(ctx, w.link.URL, base, p.Test.BaseCommit)
	}
	if same && err == nil {
		m := forge.TestMerge{Base: base, Head: p.Head, Rebase: p.Test.Rebase, Time: p.Test.Since}
		same, err = trees.MergesTo(ctx, w.link.URL, m, p.Test.Commit)
	}
	if reconcile.Temporary(err) {
		return false, err
	}
	return same && err == nil, nil
}

// mismatch says why the commit that the forge has produced is not known to have the tested tree, or returns "".
func (w *pull) mismatch(ctx context.Context, p *policy.Pull, merged string) (string, error) {
	same := false
	trees, err := w.cfg.Links.Trees(ctx, w.link)
	if err == nil {
		same, err = trees.SameTree(ctx, w.link.URL, merged, p.Test.Commit)
	}
	switch {
	case reconcile.Temporary(err):
		return "", err
	case err != nil:
		return fmt.Sprintf("cannot compare the merged commit %.12s with the tested commit %.12s: %v", merged, p.Test.Commit, err), nil
	case !same:
		return fmt.Sprintf("the merged commit %.12s does not have the tree of the tested commit %.12s; test %s again, and check who can push to it",
			merged, p.Test.Commit, p.Base), nil
	}
	return "", nil
}

// sameTree reports whether two commits are known to have the same tree.
func (w *pull) sameTree(ctx context.Context, a, b string) (same bool, _ error) {
	trees, err := w.cfg.Links.Trees(ctx, w.link)
	if err == nil {
		same, err = trees.SameTree(ctx, w.link.URL, a, b)
	}
	if reconcile.Temporary(err) {
		return false, err
	}
	return same && err == nil, nil
}

// checkNotEmpty returns sequence.ErrNothingToMerge if merging would add nothing to the base. A merge commit
// that changes no file still records history, unless the base has the head already.
func (w *pull) checkNotEmpty(ctx context.Context, p *policy.Pull) error {
	same, err := w.sameTree(ctx, p.Test.BaseCommit, p.Test.Commit)
	if !same {
		return err
	}
	if !w.squash && !p.Test.Rebase {
		log, err := w.forge.Log(ctx, w.link.Name, p.Test.BaseCommit, p.Head)
		if err != nil || len(log.Commits) > 0 {
			return err
		}
	}
	return sequence.ErrNothingToMerge
}

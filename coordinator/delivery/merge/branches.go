package merge

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// deleteBranch deletes the branch of a pull request that the queue has merged, if the repository's settings ask for that.
func (w *pull) deleteBranch(ctx context.Context, p *policy.Pull) error {
	cleanup, ok := w.forge.(forge.BranchCleanup)
	// A merge has a message if it happened outside the queue, or is not known to have the tested result.
	if !ok || p.State != policy.PullMerged || p.Message != "" {
		return nil
	}
	pr, err := w.forge.PullRequest(ctx, w.link.Name, p.Number)
	if err != nil || w.protects(pr.HeadBranch) {
		return err
	}
	pr.HeadCommit = p.Head
	return w.cfg.Links.Write(ctx, w.link, func(r *ci.Repo) error { return cleanup.DeleteMergedBranch(ctx, r.Name, pr) })
}

// protects reports whether a link or a review policy treats a branch as protected.
func (r *repository) protects(branch string) bool {
	v := r.view()
	for _, link := range v.Links(r.link) {
		if decide.Trust(link, &ci.Head{Ref: forge.BranchPrefix + branch}) == ci.TrustProtected {
			return true
		}
	}
	return len(r.policies(v, branch)) > 0
}

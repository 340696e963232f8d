package trigger

import (
	"cmp"
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxSearchedRefs is how many refs are searched for a commit in their history. Each costs a request.
const maxSearchedRefs = 30

// placeCommit gives a run that names its commit by hash the origin of that commit. A forge also serves
// the commits of forks, so one that no ref of the repository holds is untrusted.
func (s *Service) placeCommit(ctx context.Context, client forge.Forge, r *ci.Repo, req *submit.Request) error {
	ref, err := s.refHolding(ctx, client, r, req.Source.SHA)
	if ref == "" {
		req.Trust = ci.TrustUntrusted
	}
	if req.Trigger != nil {
		req.Trigger.From = ref
	}
	return err
}

// refHolding returns a branch, a tag or a pull request of the repository itself that contains a commit, or "".
func (s *Service) refHolding(ctx context.Context, client forge.Forge, r *ci.Repo, commit string) (string, error) {
	refs, err := client.Refs(ctx, r.Name)
	if err != nil {
		return "", err
	}
	moved := map[string]uint64{}
	for _, h := range s.cfg.Store.View().Heads(r.ID) {
		moved[h.Ref] = h.Version
		if h.Pull != nil && !h.Pull.Fork && h.Commit == commit {
			refs = append(refs, forge.Ref{Name: h.Ref, Commit: h.Commit})
		}
	}
	moved[forge.BranchPrefix+r.DefaultBranch] = ^uint64(0)
	slices.SortStableFunc(refs, func(a, b forge.Ref) int { return cmp.Compare(moved[b.Name], moved[a.Name]) })
	for _, ref := range refs {
		if ref.Commit == commit {
			return ref.Name, nil
		}
	}
	for _, ref := range refs[:min(len(refs), maxSearchedRefs)] {
		beyond, err := client.Log(ctx, r.Name, ref.Commit, commit)
		if reconcile.Temporary(err) {
			return "", err
		}
		if err == nil && len(beyond.Commits) == 0 && !beyond.Incomplete {
			return ref.Name, nil
		}
	}
	return "", nil
}

package merge

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

// runWithExcludedJob returns the run behind a status of a pull request's head, if it has left out a job that no gate
// may count as passed. The forge shows such a status as successful.
func (w *pull) runWithExcludedJob(ctx context.Context, pr forge.PullRequest, status string) (*ci.Run, error) {
	v := w.view()
	excluded := func(s *ci.StepRun) bool { return s.Reason == ci.ReasonExcluded }
	for _, link := range v.Links(w.link) {
		for _, ref := range []string{pr.Ref(), "refs/heads/" + pr.HeadBranch} {
			h := v.Head(link.ID, ref)
			if h == nil || h.Commit != pr.HeadCommit {
				continue
			}
			i := slices.IndexFunc(h.Checks, func(c ci.Check) bool { return c.Name == status && c.Run != "" })
			if i < 0 {
				continue
			}
			run, err := w.run(ctx, link.Tenant, h.Checks[i].Run)
			if err != nil {
				return nil, err
			}
			if run != nil && slices.ContainsFunc(run.Steps, excluded) {
				return run, nil
			}
		}
	}
	return nil, nil
}

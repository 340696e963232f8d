package submit

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/earlierrun"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// historyTimeout limits how long a new run waits for its forge. Without an answer, it may build more than necessary.
const historyTimeout = 5 * time.Second

// runOfBase returns state.CreateRun.Earlier: the run that is nearest in history to a branch without a passed run.
func (s *Submitter) runOfBase(ctx context.Context, req Request, run ci.Run) ci.RunID {
	v := s.cfg.Store.View()
	run.Workflow = req.Workflow
	link := state.LinkOf(v, &run)
	if link == nil || s.cfg.Lacks == nil {
		return ""
	}
	runs := slices.DeleteFunc(state.RunsOfBase(v, &run, link), func(r *ci.Run) bool {
		return time.Since(r.FinishedAt) > caches.RetryWindow // hosts have deleted its files
	})
	if len(runs) == 0 {
		return ""
	}
	var lacks []string
	if len(runs) > 1 {
		ctx, cancel := context.WithTimeout(ctx, historyTimeout)
		defer cancel()
		lacks = s.cfg.Lacks(ctx, link, cmp.Or(req.Parent, run.Source.SHA), runs[0].Source.SHA)
	}
	return earlierrun.Nearest(runs, lacks).ID
}

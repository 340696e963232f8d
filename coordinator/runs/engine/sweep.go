package engine

import (
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A sweep reads sweepRuns runs at a time, and then leaves the CPU to other work for sweepPause.
const (
	sweepRuns  = 512
	sweepPause = 20 * time.Millisecond
)

// sweptFirst are the states in which the previous leader most likely left work undone.
var sweptFirst = []ci.RunState{ci.RunCanceling, ci.RunRunning}

// sweep visits every active run in portions, so that a long queue does not delay a new leader.
// It may miss a run that changes meanwhile; the watcher reports those.
type sweep struct {
	phase  int      // an index of sweptFirst, or its length for all active runs
	cursor ci.RunID // the last run of this phase so far
	done   bool
}

// next returns up to limit runs, oldest first.
func (s *sweep) next(v *state.View, limit int) (ids []ci.RunID) {
	everyTenant := func(ci.TenantID) bool { return true }
	for s.phase < len(sweptFirst) && len(ids) < limit {
		v.MatchingRuns(everyTenant, state.RunFilter{State: sweptFirst[s.phase]}, s.cursor, func(r *ci.Run) bool {
			ids, s.cursor = append(ids, r.ID), r.ID
			return len(ids) < limit
		})
		if len(ids) < limit {
			s.phase, s.cursor = s.phase+1, ""
		}
	}
	if left := limit - len(ids); left > 0 {
		rest := state.ActiveRunsAfter(v, s.cursor, left)
		if s.done = len(rest) < left; !s.done {
			s.cursor = rest[len(rest)-1]
		}
		ids = append(ids, rest...)
	}
	slices.Sort(ids)
	return ids
}

package state

import (
	"time"

	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// clockLevel is the log level from which ops allow for a wall clock that has been wrong.
const clockLevel = 9

// TrackClock makes the store record the steps of the log's wall time, for View.Clock. interval is the longest time
// between two entries while there is a leader. Call it before the first entry is applied.
func (s *Store) TrackClock(interval time.Duration) {
	s.clock = walltime.NewHistory(interval)
}

// Clock returns the recent steps of the log's wall time. They are known from the last snapshot on, and so differ
// between members: a view within an op has none.
func (v *View) Clock() walltime.History { return v.clock }

// observeClock records an entry's stamp, and reports whether the wall clock has been stepped.
func (s *Store) observeClock(stamp Stamp) bool {
	var step time.Duration
	s.clock, step = s.clock.Observe(stamp.Wall, time.Duration(stamp.Cluster))
	return step != 0
}

// invalid reports whether the stored time of a past event is in the future. It is false below clockLevel, so
// that ops can use it.
func (v *View) invalid(t, now time.Time) bool {
	return v.Level() >= clockLevel && walltime.FutureOnAnyNode(t, now)
}

// sweepTime returns the wall time up to which expired rows are deleted, in the unit of sinceEpoch.
func (t *tables) sweepTime() ci.ClusterTime {
	return sinceEpoch(t.meta.Stamp.Wall.Add(-t.meta.Stamp.Unsettled))
}

// NewestID returns the greatest ID of the rows that are ordered by their IDs. A new ID must be greater.
func NewestID(v *View) string {
	var newest string
	v.t.runs.reverse(func(id ci.RunID, _ *ci.Run) bool {
		newest = string(id)
		return false
	})
	v.t.dataKeys.reverse(func(id string, _ *ci.DataKey) bool {
		newest = max(newest, id)
		return false
	})
	for _, span := range v.t.meta.Archived {
		newest = max(newest, string(span.Newest))
	}
	return newest
}

// RunIDLead returns the greatest CreateRun.IDLead so far.
func RunIDLead(v *View) time.Duration { return v.t.meta.RunIDLead }

package consensus

import (
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
)

// stamp returns the time for the next entry. Cluster time continues from the previous leader's last entry, on
// this leader's monotonic clock.
func (n *Node) stamp(t *term) state.Stamp {
	return state.Stamp{
		Wall:    time.Now().UTC().Round(0),
		Cluster: max(t.now(), n.cfg.Store.View().Stamp().Cluster),
	}
}

// checkedStamp is stamp with Stamp.Unsettled.
func (n *Node) checkedStamp(t *term) state.Stamp {
	s, v := n.stamp(t), n.cfg.Store.View()
	clock, step := v.Clock().Observe(s.Wall, time.Duration(s.Cluster))
	s.Unsettled = s.Wall.Sub(clock.Settled(s.Wall))
	// Before a term's first entry, cluster time stood still while there was no leader.
	isOutage := step > 0 && v.Stamp().Cluster <= t.base
	if step != 0 && !isOutage {
		n.cfg.Log.Warn("the wall clock has been stepped, or differs from the previous leader's", "by", step.Round(time.Second))
	}
	return s
}

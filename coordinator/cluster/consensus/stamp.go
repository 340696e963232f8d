package consensus

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/version"
)

// stamp returns the time for the next entry. Cluster time continues from the previous leader's last entry, on
// this leader's monotonic clock.
func (n *Node) stamp(t *term) state.Stamp {
	return state.Stamp{
		Wall:    time.Now().UTC().Round(0),
		Cluster: max(t.now(), n.cfg.Store.View().Stamp().Cluster),
	}
}

// checkedStamp is stamp with Stamp.Unsettled. If the wall clock has been wrong, it first raises the cluster's level to
// state.ClockLevel, provided that every member supports it.
func (n *Node) checkedStamp(t *term) (state.Stamp, error) {
	s, v := n.stamp(t), n.cfg.Store.View()
	clock, step := v.Clock().Observe(s.Wall, time.Duration(s.Cluster))
	checked := s
	checked.Unsettled = s.Wall.Sub(clock.Settled(s.Wall))

	// Before a term's first entry, cluster time stood still while there was no leader.
	isOutage := step > 0 && v.Stamp().Cluster <= t.base
	isFault := step != 0 && !isOutage
	if isFault {
		n.cfg.Log.Warn("the wall clock has been stepped, or differs from the previous leader's", "by", step.Round(time.Second))
	}
	if v.Level() >= state.ClockLevel {
		return checked, nil
	}
	if !isFault || !n.supportsClockLevel(t) {
		return s, nil
	}
	packed, err := state.Pack(state.Command{Actor: ci.System, Op: &state.RaiseLevel{Level: state.ClockLevel, Version: version.Version}})
	if err != nil {
		return s, err
	}
	raise, err := unpackAll([]state.Packed{packed})
	if err != nil {
		return s, err
	}
	_, _, err = n.append(checked, raise)
	return checked, err
}

func (n *Node) supportsClockLevel(t *term) bool {
	ctx, cancel := context.WithTimeout(t.ctx, optionalTimeout)
	defer cancel()
	return n.membersSupport(ctx, state.ClockLevel) == nil
}

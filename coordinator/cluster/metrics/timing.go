package metrics

import (
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/memberhealth"
)

var (
	clockOffset   = metric.NewGauge("slipway_clock_offset_seconds", "How far a node's clock is ahead of the cluster's; negative if it is behind.", "role", "node", "name")
	fsyncLatency  = metric.NewGauge("slipway_raft_fsync_latency_seconds", "Typical time of the last 30 seconds to append to this member's Raft log and sync it.")
	commitLatency = metric.NewGauge("slipway_raft_commit_latency_seconds", "Typical time of the last 30 seconds to commit and apply an entry. Only the leader reports it.")
)

func reportLatency(l memberhealth.Latency, report metric.Report) {
	if l.Fsync > 0 {
		report(fsyncLatency, l.Fsync.Seconds())
	}
	if l.Commit > 0 {
		report(commitLatency, l.Commit.Seconds())
	}
}

func (m *Metrics) reportClocks(v *state.View, report metric.Report) {
	if m.cfg.Clocks == nil {
		return
	}
	comparison := m.cfg.Clocks()
	for node, offset := range comparison.Offsets {
		agent := v.Agent(ci.AgentID(node))
		if comparison.Coordinators[node] {
			report(clockOffset, offset.Seconds(), "coordinator", node, node)
		} else if agent != nil {
			report(clockOffset, offset.Seconds(), "agent", node, agent.Name)
		}
	}
}

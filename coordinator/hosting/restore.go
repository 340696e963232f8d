package hosting

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// awaitsHosts reports whether a restored service may have instances that no host has reported yet.
func (p *planner) awaitsHosts() bool {
	return p.service.Restore != nil && !p.due(p.View.HostsAwaitedUntil())
}

// newer returns the instances that are newer than a restored snapshot, except those on lost hosts.
func (p *planner) newer() []service.NewerInstance {
	return slices.DeleteFunc(slices.Clone(p.service.Newer()), func(n service.NewerInstance) bool {
		a := p.View.Agent(n.Agent)
		return a == nil || a.State == ci.AgentGone || p.lost(&service.Instance{Agent: n.Agent})
	})
}

// keepNewer leaves a release that is newer than the snapshot in service, and starts nothing
// beside it. A rollout of the snapshot would downgrade it, so that rollout is canceled.
func (p *planner) keepNewer(target *service.Deployment) {
	running := p.newer()[0].Running
	release := "release " + running.Release
	if running.Commit != "" {
		release += " (commit " + running.Commit[:min(len(running.Commit), 12)] + ")"
	}
	p.op.Waiting = fmt.Sprintf("%s was deployed after the restored snapshot and keeps serving, but cannot be scaled or moved; "+
		"deploy a release, or return to the snapshot's with `slipway service restart`", release)
	if target != nil {
		p.op.Phase, p.op.Reason = service.PhaseCanceled, release+" was deployed after the restored snapshot"
	}
	p.stop(p.selectInstances(func(in *service.Instance) bool {
		return in.Task || prepared(in) || in.Want == service.WantRun && in.Deployment > p.service.Restore.Last
	})...)
}

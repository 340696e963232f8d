package hosting

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// ignoresEgress reports whether an agent would run a deployment without the egress rules that apply to it.
func (p *planner) ignoresEgress(a *ci.Agent, deployment int) bool {
	if slices.Contains(a.Capabilities, ci.CapEgress) {
		return false
	}
	restricted, known := p.restricted[deployment]
	if !known {
		restricted = state.RestrictsEgress(p.View, p.service.Key, deployment)
		p.restricted[deployment] = restricted
	}
	return restricted
}

// stopUnrestricted stops the containers that a new policy or a downgraded agent has left without their egress rules.
func (p *planner) stopUnrestricted() {
	p.stop(slices.DeleteFunc(p.all(), func(in *service.Instance) bool {
		return !p.ignoresEgress(p.View.Agent(in.Agent), in.Deployment)
	})...)
}

package pipeline

import (
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/hosting/configdiff"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// Diff returns the settings that a promotion changes: against what the environment runs while
// the promotion waits, and against what it ran before once the promotion has started.
// It is empty for a promotion that ended without a deployment, or whose deployment was pruned.
func Diff(v *state.View, p *promotion.Promotion) []configdiff.Change {
	to := v.DeploymentByID(p.Key, p.ID)
	if to == nil && !p.State.Final() {
		to, _ = v.PlanDeployment(state.DeploymentOf(p)) // the leader fails the promotion with the error
	}
	if to == nil {
		return nil
	}
	var before []configdiff.Entry
	for _, d := range v.Deployments(p.Key) {
		if d.Phase == service.PhaseSucceeded && (to.Number == 0 || d.Number < to.Number) {
			before = configdiff.Approved(v.Release(d.Release), d)
			break
		}
	}
	settings := configdiff.Diff(before, configdiff.Approved(v.Release(to.Release), to))
	return append(settings, configdiff.Images(p.Decision.Changes.Images)...)
}

// Diff returns the settings that the request would change.
func (p *Plan) Diff(v *state.View) []configdiff.Change {
	if p.Open != nil {
		return Diff(v, p.Open)
	}
	return Diff(v, &promotion.Promotion{Request: p.request, State: promotion.Waiting, Decision: p.Decision})
}

package hosting

import (
	"cmp"

	"github.com/slipway-ci/slipway/shared/service"
)

// rejected returns why the verdict on the canary ends the deployment, or "". The culprit is a canary to keep for investigation.
func (r *rollout) rejected() (culprit *service.Instance, reason string) {
	if !r.target.CanaryRejected() {
		return nil, ""
	}
	verdict := r.target.Canary
	if verdict.Result == service.CanaryUnknown {
		return nil, "the canary's error rate is unknown: " + verdict.Reason +
			"; raise `update.canary_wait`, or set `update.if_unknown: continue`"
	}
	canaries := r.own(func(in *service.Instance) bool { return running(in) && in.Process == "" })
	return cmp.Or(canaries...), "the canary failed: " + verdict.Reason
}

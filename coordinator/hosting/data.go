package hosting

import "github.com/slipway-ci/slipway/coordinator/state"

// dataReady holds a rollout back until its databases are healthy and a sandbox's volumes are restored.
func (r *rollout) dataReady() bool {
	why, progressing := state.DataOf(r.View).Wait(r.target)
	if why != "" {
		r.op.Waiting, r.awaitsData = why, progressing
	}
	return why == ""
}

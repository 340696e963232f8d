package engine

import (
	"cmp"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const overLimitMessage = "stopped at the tenant's time limit for steps, which `slipway tenant quota` shows"

// overLimit returns the stops of the attempts that have reached their tenant's MaxStepTime, and when the next
// one will (0: never). The leader enforces the limit, so it applies to running steps and on agents of any version.
func overLimit(r *ci.Run, tenant *ci.Tenant, now ci.ClusterTime) (stops []intent, next ci.ClusterTime) {
	if tenant == nil || tenant.MaxStepTime <= 0 {
		return nil, 0
	}
	for _, s := range r.Steps {
		a := s.Last()
		since, working := state.WorkingSince(a)
		if !working || a.Want != ci.WantRun {
			continue
		}
		at := since.Add(tenant.MaxStepTime)
		switch {
		case at <= now:
			stop := &state.WantAttempt{Run: r.ID, Step: s.ID, Attempt: a.ID, Want: ci.WantTimeout, Reason: ci.ReasonTimeout}
			stops = append(stops, intent{r.ID, stop})
		case next == 0 || at < next:
			next = at
		}
	}
	return stops, next
}

// stepTimeLimits has the tenants' limits as they were last seen. A tenant also changes with each step that leaves its queue.
type stepTimeLimits map[ci.TenantID]time.Duration

// update reports whether the limit of one of the tenants has changed.
func (l stepTimeLimits) update(v *state.View, tenants []ci.TenantID) (changed bool) {
	for _, id := range tenants {
		limit := cmp.Or(v.Tenant(id), &ci.Tenant{}).MaxStepTime
		changed = changed || l[id] != limit
		l[id] = limit
	}
	return changed
}

package archive

import (
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// excess returns how many bytes of runs each tenant has above the limits. It omits the tenants within them.
func (p Policy) excess(v *state.View) map[ci.TenantID]int {
	excess := map[ci.TenantID]int{}
	for _, t := range v.Tenants() {
		more := v.TenantBytes(t.ID) - p.MaxBytes
		if more > 0 {
			excess[t.ID] = more
		}
	}
	if p.MaxTotalBytes == 0 {
		return excess
	}
	finished := map[ci.TenantID]int{}
	v.FinishedRuns(func(r *ci.Run) bool {
		finished[r.Tenant] += v.Weight(r)
		return true
	})
	share := fairShare(slices.Sorted(maps.Values(finished)), p.MaxTotalBytes)
	for tenant, bytes := range finished {
		if bytes > share {
			excess[tenant] = max(excess[tenant], bytes-share)
		}
	}
	return excess
}

// fairShare returns the largest cap on the ascending sizes under which their sum fits the budget.
// A busy tenant therefore cannot displace the history of a smaller one.
func fairShare(sizes []int, budget int) int {
	left := budget
	for i, size := range sizes {
		share := left / (len(sizes) - i)
		if size > share {
			return share
		}
		left -= size
	}
	return budget
}

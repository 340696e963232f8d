package submit

import (
	"github.com/slipway-ci/slipway/coordinator/internal/base/backpressure"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/cluster/memorybudget"
	"github.com/slipway-ci/slipway/shared/ci"
)

// guaranteedBytes is the size of the runs that a tenant may have even if other tenants fill the memory.
const guaranteedBytes = 1 << 20

const memoryRemedy = "new runs are accepted once others have finished and been archived, or the coordinators have more memory;"

// capacity refuses a run when its tenant's queue or the coordinators' memory is full.
func capacity(v *state.View, r *ci.Run, memory memorybudget.Budget) error {
	own := v.TenantBytes(r.Tenant)
	if own > memory.TenantRuns() {
		return backpressure.Errorf("the runs of tenant %s take more than %d MiB: %s", r.Tenant, memory.TenantRuns()>>20, memoryRemedy)
	}
	if own > guaranteedBytes && totalBytes(v) > memory.AllRuns() {
		return backpressure.Errorf("the runs of all tenants take more than %d MiB: %s", memory.AllRuns()>>20, memoryRemedy)
	}
	return v.Room(r)
}

func totalBytes(v *state.View) int {
	total := 0
	for _, t := range v.Tenants() {
		total += v.TenantBytes(t.ID)
	}
	return total
}

package submit

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/memorybudget"
)

// guaranteedBytes is the size of the runs that a tenant may have even if other tenants fill the memory.
const guaranteedBytes = 1 << 20

const memoryRemedy = "new runs are accepted once others have finished and been archived, or the coordinators have more memory"

// capacity refuses a run when its tenant's queue or the coordinators' memory is full.
func capacity(v *state.View, r *ci.Run, memory memorybudget.Budget) error {
	refusal := memoryRefusal(v, r.Tenant, memory)
	if refusal != "" {
		return ci.BackPressuref("%s;", refusal)
	}
	return v.Room(r)
}

// MemoryWarnings returns the reasons for which tenants' runs are refused for lack of memory.
func (s *Submitter) MemoryWarnings() (warnings []string) {
	v := s.cfg.Store.View()
	for _, t := range v.Tenants() {
		refusal := memoryRefusal(v, t.ID, memorybudget.Budget(s.cfg.Memory))
		if refusal != "" && !slices.Contains(warnings, refusal) {
			warnings = append(warnings, refusal)
		}
	}
	return warnings
}

func memoryRefusal(v *state.View, tenant ci.TenantID, memory memorybudget.Budget) string {
	own := v.TenantBytes(tenant)
	if own > memory.TenantRuns() {
		return fmt.Sprintf("the runs of tenant %s take more than %d MiB: %s", tenant, memory.TenantRuns()>>20, memoryRemedy)
	}
	if own > guaranteedBytes && v.RunBytes() > memory.AllRuns() {
		return fmt.Sprintf("the runs of all tenants take more than %d MiB: %s", memory.AllRuns()>>20, memoryRemedy)
	}
	return ""
}

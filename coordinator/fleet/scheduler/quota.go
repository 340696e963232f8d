package scheduler

import (
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A step that sets no CPU or memory is unlimited and would escape a quota on that resource. Under such a
// quota it gets these defaults, capped at the quota minus the share of the step's services.
const (
	defaultMilliCPU = 1000
	defaultMemory   = 1 << 30
)

// quotas tracks the tenants' usage during one pass.
type quotas struct {
	view *state.View
	used map[ci.TenantID]ci.Quota // with the steps that this pass has placed
}

func (q *quotas) limit(tenant ci.TenantID) ci.Quota {
	if t := q.view.Tenant(tenant); t != nil {
		return t.Quota
	}
	return ci.Quota{}
}

// request returns what a step reserves under its tenant's quota.
func (q *quotas) request(tenant ci.TenantID, step *ci.Step, asked ci.Resources) ci.Resources {
	limit, own := q.limit(tenant), step.OwnResources(asked)
	limited := ci.Resources{MilliCPU: 1, Memory: 1}
	services := step.Reservation(limited).Sub(limited)
	share := func(quota, services, fallback int64) int64 {
		if quota > services {
			quota -= services
		}
		return min(quota, fallback)
	}
	if own.MilliCPU == 0 {
		own.MilliCPU = share(limit.MilliCPU, services.MilliCPU, defaultMilliCPU)
	}
	if own.Memory == 0 {
		own.Memory = share(limit.Memory, services.Memory, defaultMemory)
	}
	return step.Reservation(own)
}

// exceeded reports whether starting the step would exceed its tenant's quota, and how.
func (q *quotas) exceeded(n Need) (WhyNot, bool) {
	limit := q.limit(n.Tenant)
	if limit == (ci.Quota{}) {
		return WhyNot{}, false
	}
	used := q.usage(n.Tenant)
	after := used.With(n.Resources)
	raise := "an administrator can raise it with `slipway tenant quota " + string(n.Tenant)
	why := WhyNot{Code: ci.WaitTenantQuota}
	switch {
	case limit.MilliCPU > 0 && n.Resources.MilliCPU > limit.MilliCPU:
		why.Message = fmt.Sprintf("the step requests %s, more than the CPU quota of tenant %s, which is %s", cpus(n.Resources.MilliCPU), n.Tenant, cpus(limit.MilliCPU))
		why.Detail = "lower the step's resources.cpu; or " + raise + " --cpu N`"
	case limit.Memory > 0 && n.Resources.Memory > limit.Memory:
		why.Message = fmt.Sprintf("the step requests %d MiB, more than the memory quota of tenant %s, which is %d MiB", n.Resources.Memory>>20, n.Tenant, limit.Memory>>20)
		why.Detail = "lower the step's resources.memory; or " + raise + " --memory SIZE`"
	case limit.Running > 0 && after.Running > limit.Running:
		why.Message = fmt.Sprintf("tenant %s has reached its quota of running steps, which is %d", n.Tenant, limit.Running)
		why.Detail = fmt.Sprintf("%d running; %s --max-running N`", used.Running, raise)
	case limit.MilliCPU > 0 && after.MilliCPU > limit.MilliCPU:
		why.Message = fmt.Sprintf("tenant %s has reached its CPU quota, which is %s", n.Tenant, cpus(limit.MilliCPU))
		why.Detail = fmt.Sprintf("running steps and services hold %s and this one requests %s; set a lower resources.cpu, or %s --cpu N`",
			cpus(used.MilliCPU), cpus(n.Resources.MilliCPU), raise)
	case limit.Memory > 0 && after.Memory > limit.Memory:
		why.Message = fmt.Sprintf("tenant %s has reached its memory quota, which is %d MiB", n.Tenant, limit.Memory>>20)
		why.Detail = fmt.Sprintf("running steps and services hold %d MiB and this one requests %d MiB; set a lower resources.memory, or %s --memory SIZE`",
			used.Memory>>20, n.Resources.Memory>>20, raise)
	default:
		return WhyNot{}, false
	}
	return why, true
}

// charge counts a step that this pass has placed.
func (q *quotas) charge(n Need) {
	if q.limit(n.Tenant) != (ci.Quota{}) {
		used := q.usage(n.Tenant)
		q.used[n.Tenant] = used.With(n.Resources)
	}
}

// refund reverses charge.
func (q *quotas) refund(n Need) {
	used, limited := q.used[n.Tenant]
	if limited {
		used.Running--
		used.MilliCPU -= n.Resources.MilliCPU
		used.Memory -= n.Resources.Memory
		q.used[n.Tenant] = used
	}
}

func (q *quotas) usage(tenant ci.TenantID) ci.Quota {
	used, ok := q.used[tenant]
	if !ok {
		if q.used == nil {
			q.used = map[ci.TenantID]ci.Quota{}
		}
		used = q.view.CommittedOf(tenant)
		q.used[tenant] = used
	}
	return used
}

func cpus(milli int64) string {
	if milli == 1000 {
		return "1 CPU"
	}
	return fmt.Sprintf("%g CPUs", float64(milli)/1000)
}

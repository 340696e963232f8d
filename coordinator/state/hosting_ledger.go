package state

import (
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// DefaultPids is the process limit of a container without host access that sets none.
const DefaultPids = 4096

// CommittedOf returns UsageOf plus what a tenant's services need for the replicas that have
// not started. Steps are admitted against it, so they cannot starve a deployment or take the
// quota of an instance that is being replaced.
func (v *View) CommittedOf(tenant ci.TenantID) ci.Quota {
	used := v.UsageOf(tenant)
	for _, s := range v.ServicesOf(tenant) {
		if !s.Removing {
			missing := v.wanted(s).Sub(sumInstances(s, func(in *service.Instance) bool { return in.Holds() && !in.IsJob() }))
			used.MilliCPU += max(missing.MilliCPU, 0)
			used.Memory += max(missing.Memory, 0)
		}
	}
	return used
}

// wanted returns what the replicas of a service need, by the larger of its active deployments.
func (v *View) wanted(s *service.Service) (most ci.Resources) {
	for _, d := range v.activeDeployments(s) {
		n, r := int64(s.Replicas(d)), d.Config.Resources
		others := s.ProcessResources(d)
		most.MilliCPU, most.Memory = max(most.MilliCPU, n*r.MilliCPU+others.MilliCPU), max(most.Memory, n*r.Memory+others.Memory)
	}
	return most
}

func sumInstances(s *service.Service, match func(*service.Instance) bool) (sum ci.Resources) {
	for i := range s.Instances {
		if in := &s.Instances[i]; match(in) {
			sum = sum.Add(in.Resources)
		}
	}
	return sum
}

// QuotaWait returns why the tenant's quota does not let a deployment run n instances now, or "".
// A `before` task counts as one instance. For a process, d is the result of Deployment.For.
//
// The instances that the deployment replaces are not counted against it, or a service that fills
// its quota could never be updated. For the same reason a service may always replace what it
// has, even after the quota was lowered.
func (v *View) QuotaWait(d *service.Deployment, n int) string {
	s, tenant := v.Service(d.Key), v.Tenant(d.Tenant)
	if s == nil || tenant == nil {
		return ""
	}
	count := int64(min(n, max(s.Replicas(d), 1)))
	cpu, memory := count*d.Config.Resources.MilliCPU, count*d.Config.Resources.Memory
	same := func(in *service.Instance) bool { return in.Process == d.Process }
	used, own := v.UsageOf(d.Tenant), sumInstances(s, func(in *service.Instance) bool { return same(in) && in.Holds() })
	otherCPU, otherMemory := used.MilliCPU-own.MilliCPU, used.Memory-own.Memory
	// An instance that has just stopped passes its share on to its replacement.
	has := sumInstances(s, func(in *service.Instance) bool { return same(in) && in.Want != service.WantPrepare })
	const remedy = "an administrator can raise it with `slipway tenant quota`"
	switch quota := tenant.Quota; {
	case quota.MilliCPU > 0 && cpu > has.MilliCPU && otherCPU+cpu > quota.MilliCPU:
		return fmt.Sprintf("tenant %s has reached its quota of %g CPUs: the service needs %g, and steps or other services hold the rest; %s",
			d.Tenant, float64(quota.MilliCPU)/1000, float64(cpu)/1000, remedy)
	case quota.Memory > 0 && memory > has.Memory && otherMemory+memory > quota.Memory:
		return fmt.Sprintf("tenant %s has reached its memory quota of %d MiB: the service needs %d, and steps or other services "+
			"hold the rest; %s",
			d.Tenant, quota.Memory>>20, memory>>20, remedy)
	}
	return ""
}

// checkQuota refuses a decision that a step or another service has overtaken. s has the new
// instances, and is not stored yet.
func (x *tx) checkQuota(s *service.Service, started *service.Instance) error {
	v := x.view()
	d := v.Deployment(s.Key, started.Deployment).For(started.Process)
	if v.Level() < tenancyLevel || d == nil || started.Want != service.WantRun {
		return nil
	}
	if started.IsJob() {
		return JobsOf(v).checkQuota(s)
	}
	n := 0
	for _, in := range s.Instances {
		if in.Deployment == d.Number && in.Want == service.WantRun && in.Task == started.Task && in.Process == started.Process {
			n++
		}
	}
	if why := v.QuotaWait(d, n); why != "" {
		return ci.Errorf(ci.Conflict, "%s", why)
	}
	return nil
}

// checkCounted refuses more instances of a deployment that is older than its tenant's quota
// and has no limits, because the quota could not count them.
func (v *View) checkCounted(d *service.Deployment) error {
	quota, r := v.Tenant(d.Tenant).Quota, d.Config.Resources
	if v.Level() >= tenancyLevel && (quota.MilliCPU > 0 && r.MilliCPU == 0 || quota.Memory > 0 && r.Memory == 0) {
		return ci.FieldErrorf(ci.Invalid, "replicas", "cannot scale %s up: it runs without the limits that the quota of tenant %s needs; "+
			"apply them with `slipway service restart`, or deploy it with `resources`", d.Key, d.Tenant)
	}
	return nil
}

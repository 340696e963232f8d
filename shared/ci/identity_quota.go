package ci

import (
	"time"
)

// Quota limits what a tenant's steps hold on agents at one time, or measures it.
// As a limit, zero means unlimited.
type Quota struct {
	Running  int   // steps
	MilliCPU int64 // that those steps request
	Memory   int64 // bytes that they request
}

// With returns the usage after one more step with these resources has started.
func (q Quota) With(r Resources) Quota {
	return Quota{q.Running + 1, q.MilliCPU + r.MilliCPU, q.Memory + r.Memory}
}

// DefaultTenantsPerUser applies to a TenantTemplate that sets no limit.
const DefaultTenantsPerUser = 3

// TenantTemplate says which users can create tenants, and what those tenants get.
type TenantTemplate struct {
	Groups         []string // PROVIDER:GROUP; empty turns self-service off
	Quota          Quota
	MaxQueued      int
	TenantsPerUser int
	// OwnAgents lets the admins of a self-service tenant join agents to its pool.
	OwnAgents bool
	// ImageQuota becomes Tenant.ImageQuota.
	ImageQuota int64 `json:",omitempty"`
	// MaxStepTime is the new tenant's Tenant.MaxStepTime.
	MaxStepTime time.Duration `json:",omitempty"`
}

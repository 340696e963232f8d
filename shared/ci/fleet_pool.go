package ci

// DefaultPool is the pool of agents whose join token names no other. It is shared and always exists.
const DefaultPool = "default"

// Pool is a set of agents and says whose steps they run.
type Pool struct {
	Name   string
	Tenant TenantID // the only one that it serves; empty for a shared pool
	Shared bool     // serves every tenant
	// Isolated marks the pool of a self-service tenant. The cluster's operators do
	// not control its hosts, so they receive neither the bucket's keys nor the gossip key.
	Isolated bool `json:",omitempty"`
}

// Serves reports whether steps of the tenant may run in the pool. A pool that is neither shared nor owned serves no
// tenant.
func (p Pool) Serves(t TenantID) bool {
	return p.Shared && p.Tenant == "" || p.Tenant != "" && p.Tenant == t
}

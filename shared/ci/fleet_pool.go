package ci

// DefaultPool is where agents belong that no join token put elsewhere. It is
// shared, and always there.
const DefaultPool = "default"

// Pool is a set of agents and says whose steps they run.
type Pool struct {
	Name   string
	Tenant TenantID // the only one that it serves; empty for a shared pool
	Shared bool     // serves every tenant
	// Isolated marks the pool of a self-service tenant. The cluster's operators do
	// not control its hosts, so they receive neither the bucket's keys nor the gossip key.
	Isolated bool `json:",omitempty" level:"3"`
}

// Serves reports whether steps of the tenant may run in the pool. A pool that is
// neither shared nor anybody's serves nobody.
func (p Pool) Serves(t TenantID) bool {
	return p.Shared && p.Tenant == "" || p.Tenant != "" && p.Tenant == t
}

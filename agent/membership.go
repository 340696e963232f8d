package agent

import (
	"context"
	"sync"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/gossip"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// membership holds the node credentials and the pool that the cluster has assigned to this agent. Renewals
// and registrations update it.
type membership struct {
	mu    sync.Mutex
	creds *join.Kit // nil if the agent did not join
	pool  ci.Pool   // zero until assigned
	save  func(*join.Kit) error
}

func newMembership(cfg Config) *membership {
	m := &membership{creds: cfg.Kit, save: cfg.KeepKit}
	if m.creds != nil {
		m.pool = m.creds.Pool
	}
	return m
}

// current returns the node credentials, or nil.
func (m *membership) current() *join.Kit {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.creds
}

// setCredentials replaces the node credentials and saves them.
func (m *membership) setCredentials(k *join.Kit) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.creds, m.pool = k, k.Pool
	return m.save(k)
}

// setPool records the pool from a registration response.
func (m *membership) setPool(p ci.Pool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p == (ci.Pool{}) || p == m.pool {
		return nil
	}
	m.pool = p
	if m.creds == nil {
		return nil
	}
	k := *m.creds
	k.Pool = p
	m.creds = &k
	return m.save(&k) // so that it applies after a restart without a coordinator
}

// checkTenant returns a ci.Forbidden error if the agent's pool does not serve the tenant.
func (m *membership) checkTenant(t ci.TenantID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pool == (ci.Pool{}) || m.pool.Serves(t) {
		return nil
	}
	if m.pool.Tenant == "" {
		return ci.Errorf(ci.Forbidden, "this agent is in pool %s, which serves no tenant yet", m.pool.Name)
	}
	return ci.Errorf(ci.Forbidden, "this agent's pool %s serves only the tenant %s, so it cannot run a step of %s", m.pool.Name, m.pool.Tenant, t)
}

// seeds returns the gossip addresses to join through, given the current members.
func (a *agent) seeds(members []gossip.Member) []string {
	var all []string
	if a.cfg.Seeds != nil {
		all = a.cfg.Seeds()
	}
	if k := a.member.current(); k != nil {
		all = append(all, k.Seeds...)
	}
	return a.addresses.Seeds(all, members, "")
}

// saveAddresses keeps the coordinators' addresses for the next start, until ctx ends. An agent
// without node credentials is given them at each start.
func (a *agent) saveAddresses(ctx context.Context) error {
	if a.cfg.Kit == nil {
		return nil
	}
	return a.addresses.Follow(ctx, a.gossip, "", a.cfg.Log)
}

// fallbackAddresses returns the coordinators to try when gossip knows none.
func (a *agent) fallbackAddresses() []join.Address {
	var all []join.Address
	for _, addr := range a.cfg.Coordinators {
		all = append(all, join.Address{Address: addr})
	}
	for _, e := range a.addresses.Coordinators() {
		all = append(all, join.Address{NodeID: e.NodeID, Address: e.Node, Zone: e.Zone})
	}
	if k := a.member.current(); k != nil {
		all = append(all, k.Coordinators...)
	}
	return all
}

package agent

import (
	"context"
	"sync"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/gossip"
	"github.com/slipway-ci/slipway/shared/join"
)

// membership is what the cluster has told this agent of itself: its kit, where it
// has one, and its pool. It changes with renewals and registrations.
type membership struct {
	mu   sync.Mutex
	kit  *join.Kit // nil without one
	pool ci.Pool   // zero while nobody has said
	keep func(*join.Kit) error
}

func newMembership(cfg Config) *membership {
	m := &membership{kit: cfg.Kit, keep: cfg.KeepKit}
	if m.kit != nil {
		m.pool = m.kit.Pool
	}
	return m
}

// current returns the kit; nil without one.
func (m *membership) current() *join.Kit {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.kit
}

// renewed takes a new kit, and keeps it on disk.
func (m *membership) renewed(k *join.Kit) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.kit, m.pool = k, k.Pool
	return m.keep(k)
}

// registered takes the pool that a registration was answered with.
func (m *membership) registered(p ci.Pool) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p == (ci.Pool{}) || p == m.pool {
		return nil
	}
	m.pool = p
	if m.kit == nil {
		return nil
	}
	k := *m.kit
	k.Pool = p
	m.kit = &k
	return m.keep(&k) // it holds over a restart without a coordinator
}

// serves says why steps of the tenant do not run here, or returns nil.
func (m *membership) serves(t ci.TenantID) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.pool == (ci.Pool{}) || m.pool.Serves(t) {
		return nil
	}
	if m.pool.Tenant == "" {
		return ci.Errorf(ci.Forbidden, "this agent is in pool %s, which serves no tenant yet", m.pool.Name)
	}
	return ci.Errorf(ci.Forbidden, "this agent is of the pool %s, which serves the tenant %s alone: it runs no step of %s", m.pool.Name, m.pool.Tenant, t)
}

// seeds are the gossip addresses to join through, given the current members.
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

// listed are the coordinators to call while gossip tells of none.
func (a *agent) listed() []join.Address {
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

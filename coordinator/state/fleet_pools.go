package state

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// pool is a ci.Pool with methods that accept nil.
type pool ci.Pool

// owner returns the pool's tenant, or "" if the pool is shared or nil.
func (p *pool) owner() ci.TenantID {
	if p == nil {
		return ""
	}
	return p.Tenant
}

// pool returns a pool, or nil. The default pool always exists. An empty name means the default pool, for agents that
// predate pools.
func (t *tables) pool(name string) *pool {
	if name == ci.DefaultPool || name == "" {
		return &pool{Name: ci.DefaultPool, Shared: true}
	}
	p, ok := t.pools.get(name)
	if !ok {
		return nil
	}
	return (*pool)(p)
}

// Pool returns a pool, or nil. DefaultPool always exists, and an empty name refers to it.
func (v *View) Pool(name string) *ci.Pool { return (*ci.Pool)(v.t.pool(name)) }

// Pools returns all pools by name.
func (v *View) Pools() []*ci.Pool {
	out := []*ci.Pool{v.Pool(ci.DefaultPool)}
	v.t.pools.scan(func(_ string, p *ci.Pool) bool { out = append(out, p); return true })
	slices.SortFunc(out, func(a, b *ci.Pool) int {
		if a.Name < b.Name {
			return -1
		}
		return 1
	})
	return out
}

// JoinTokens returns all join tokens by id.
func (v *View) JoinTokens() []*ci.JoinToken {
	out := make([]*ci.JoinToken, 0, v.t.joins.len())
	v.t.joins.scan(func(_ ci.TokenID, t *ci.JoinToken) bool { out = append(out, t); return true })
	return out
}

// JoinToken returns a join token, or nil.
func (v *View) JoinToken(id ci.TokenID) *ci.JoinToken {
	t, _ := v.t.joins.get(id)
	return t
}

// JoinTokenFor returns the join token whose secret has this hash, or why it cannot admit a node of the role now.
// AdmitNode makes the final decision.
func (v *View) JoinTokenFor(hash string, role ci.NodeRole) (*ci.JoinToken, error) {
	return v.t.joinToken(hash, role, v.Stamp().Cluster)
}

// Token returns an API token, or nil.
func (v *View) Token(id ci.TokenID) *ci.Token {
	t, _ := v.t.tokens.get(id)
	return t
}

// Node returns what is known of a node beyond its certificate, or nil.
func (v *View) Node(id string) *ci.Node {
	n, _ := v.t.nodes.get(id)
	return n
}

// Nodes returns all nodes that joined with a token or were removed, by id.
func (v *View) Nodes() []*ci.Node {
	out := make([]*ci.Node, 0, v.t.nodes.len())
	v.t.nodes.scan(func(_ string, n *ci.Node) bool { out = append(out, n); return true })
	return out
}

// NodeByKey returns the node that joined with this token and key, or nil.
func (v *View) NodeByKey(token ci.TokenID, key string) *ci.Node { return v.t.nodeByKey(token, key) }

// FieldRemoved is the field of the error that tells a node of its removal.
const FieldRemoved = "removed"

// Removed returns an error of kind Forbidden when the node was removed, whatever
// its certificate says; else nil.
func (v *View) Removed(id string) error {
	n, ok := v.t.nodes.get(id)
	if !ok || n.Removed == nil {
		return nil
	}
	return ci.FieldErrorf(ci.Forbidden, FieldRemoved, "%s %s was removed from the cluster, by %s", n.Role, id, n.Removed.By.Name)
}

func (o *SetQuota) apply(x *tx) error {
	old, ok := x.t.tenants.get(o.Tenant)
	if !ok {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", o.Tenant)
	}
	if o.MaxQueued < 0 {
		return ci.FieldErrorf(ci.Invalid, "max_queued", "cannot set the quota of tenant %s to %d: it must be 0 or more", o.Tenant, o.MaxQueued)
	}
	if old.MaxQueued == o.MaxQueued {
		return nil
	}
	t := *old
	t.MaxQueued = o.MaxQueued
	x.t.tenants.put(t.ID, &t)
	x.changes.tenants[t.ID] = struct{}{}
	x.record(ci.AuditEntry{Tenant: t.ID, Before: quotaText(old), After: quotaText(&t)}, false)
	return nil
}

func quotaText(t *ci.Tenant) string {
	if t.MaxQueued == 0 {
		return "the default quota"
	}
	return fmt.Sprintf("at most %d waiting steps", t.MaxQueued)
}

func (o *CreatePool) apply(x *tx) error {
	p := o.Pool
	if err := checkID("pool", p.Name); err != nil {
		return err
	}
	if p.Shared == (p.Tenant != "") {
		return ci.FieldErrorf(ci.Invalid, "tenant", "cannot create pool %s: it is either one tenant's or shared", p.Name)
	}
	if _, ok := x.t.tenants.get(p.Tenant); !ok && !p.Shared {
		return ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", p.Tenant)
	}
	if old := x.t.pool(p.Name); old != nil {
		if ci.Pool(*old) == p {
			return nil
		}
		return ci.FieldErrorf(ci.Conflict, "name", "there is a pool %s already, %s; the owner of a pool cannot change", p.Name, poolText((*ci.Pool)(old)))
	}
	x.t.pools.put(p.Name, &p)
	x.record(ci.AuditEntry{Tenant: p.Tenant, After: p.Name + ", " + poolText(&p)}, false)
	return nil
}

func poolText(p *ci.Pool) string {
	if p.Shared {
		return "shared"
	}
	return "of tenant " + string(p.Tenant)
}

func (o *RemovePool) apply(x *tx) error {
	p, ok := x.t.pools.get(o.Pool)
	if o.Pool == ci.DefaultPool {
		return ci.FieldErrorf(ci.Invalid, "name", "cannot remove pool %s: it is the default pool of agents", o.Pool)
	}
	if !ok {
		return ci.FieldErrorf(ci.NotFound, "name", "there is no pool %q", o.Pool)
	}
	groups := ScalingOf(x.view()).GroupsOf(o.Pool)
	if len(groups) > 0 {
		return ci.FieldErrorf(ci.Conflict, "name", "cannot remove pool %s while it scales: run `slipway pool unscale %[1]s --group %s`", o.Pool, groups[0].Name)
	}
	var in string
	x.t.nodes.scan(func(_ string, n *ci.Node) bool {
		if n.Pool == o.Pool && n.Removed == nil {
			in = "agent " + n.ID + " " + n.Name
		}
		return in == ""
	})
	x.t.joins.scan(func(_ ci.TokenID, t *ci.JoinToken) bool {
		if t.Pool == o.Pool && t.Left > 0 && t.Expires > x.stamp.Cluster && in == "" {
			in = "join token " + string(t.ID)
		}
		return in == ""
	})
	if users := x.view().EnvironmentsOf(o.Pool); len(users) > 0 {
		return ci.FieldErrorf(ci.Conflict, "name", "cannot remove pool %s: environment %s uses it", o.Pool, users[0].Name)
	}
	if in != "" {
		return ci.FieldErrorf(ci.Conflict, "name", "cannot remove pool %s: %s is in it; remove that first", o.Pool, in)
	}
	x.t.pools.delete(o.Pool)
	x.record(ci.AuditEntry{Tenant: p.Tenant, Before: p.Name + ", " + poolText(p)}, false)
	return nil
}

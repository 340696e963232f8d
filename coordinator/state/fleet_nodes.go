package state

import (
	"fmt"
	"maps"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The lifecycle of a node's row:
//
//	(none) --AdmitNode, valid token--> admitted --RemoveNode--> removed (permanent)
//	(none) --RemoveNode---------------------------------------> removed (permanent)
//
// A node without a row is accepted if the cluster's CA signed its certificate. That covers the first coordinator and
// the agent of `slipway dev`.

const (
	// maxUses is the maximum number of nodes that one join token admits.
	maxUses = 10_000
	// maxName limits display names and notes, in bytes.
	maxName = 256
)

func (o *CreateJoinToken) apply(x *tx) error {
	t := o.Token
	if err := checkID("token", string(t.ID)); err != nil {
		return err
	}
	if err := checkID("token", t.Hash); err != nil {
		return err
	}
	if old, ok := x.t.joins.get(t.ID); ok {
		if old.Hash == t.Hash {
			return nil
		}
		return ci.Errorf(ci.Conflict, "join token %s already exists", t.ID)
	}
	switch {
	case t.Role != ci.NodeAgent && t.Role != ci.NodeCoordinator:
		return ci.FieldErrorf(ci.Invalid, "role", "cannot create a join token for a %q: it is for an agent or a coordinator", t.Role)
	case t.Uses < 1 || t.Uses > maxUses:
		return ci.FieldErrorf(ci.Invalid, "uses", "cannot create a join token for %d nodes: it must be 1 to %d", t.Uses, maxUses)
	case o.TTL <= 0:
		return ci.FieldErrorf(ci.Invalid, "ttl_seconds", "cannot create a join token that lasts %s: it must last longer", o.TTL)
	case t.Role == ci.NodeCoordinator && (t.Pool != "" || len(t.Tags) > 0):
		return ci.FieldErrorf(ci.Invalid, "pool", "cannot create a join token for a coordinator with a pool or tags: only agents have those")
	case len(t.Note) > maxName:
		return ci.FieldErrorf(ci.Invalid, "note", "the note has %d bytes, the limit is %d", len(t.Note), maxName)
	}
	if err := x.t.checkOwner(t.Owner); err != nil {
		return err
	}
	if t.Role == ci.NodeAgent {
		if t.Pool == "" {
			t.Pool = ci.DefaultPool
		}
		if x.t.pool(t.Pool) == nil {
			return ci.FieldErrorf(ci.NotFound, "pool", "there is no pool %q; `slipway pool create` creates one", t.Pool)
		}
	}
	t.Tags, t.Left, t.CreatedBy, t.CreatedAt = maps.Clone(t.Tags), t.Uses, x.actor, x.stamp.Wall
	t.Expires, t.ExpiresAt = x.stamp.Cluster.Add(o.TTL), x.stamp.Wall.Add(o.TTL)
	x.t.joins.put(t.ID, &t)
	x.record(ci.AuditEntry{Tenant: x.t.pool(t.Pool).owner(), After: joinText(&t)}, false)
	return nil
}

func joinText(t *ci.JoinToken) string {
	text := fmt.Sprintf("%s for %d more %ss", t.ID, t.Left, t.Role)
	if t.Pool != "" {
		text += " of pool " + t.Pool
	}
	return text
}

func (o *RevokeJoinToken) apply(x *tx) error {
	t, ok := x.t.joins.get(o.ID)
	if !ok {
		return nil
	}
	x.t.joins.delete(o.ID)
	x.record(ci.AuditEntry{Tenant: x.t.pool(t.Pool).owner(), Before: joinText(t)}, false)
	return nil
}

func (o *AdmitNode) apply(x *tx) error {
	n := o.Node
	if err := checkID("node", n.ID); err != nil {
		return err
	}
	if err := checkID("key", n.Key); err != nil {
		return err
	}
	if len(n.Name) > maxName {
		return ci.FieldErrorf(ci.Invalid, "name", "the name of the node has %d bytes, the limit is %d", len(n.Name), maxName)
	}
	t, err := x.t.joinToken(o.Hash, n.Role, x.stamp.Cluster)
	if err != nil {
		return err
	}
	if old := x.t.nodeByKey(t.ID, n.Key); old != nil {
		if old.Removed != nil {
			return ci.FieldErrorf(ci.Forbidden, "token", "this %s was removed from the cluster: join it again, with a new key and a new token", n.Role)
		}
		return nil
	}
	if t.Left == 0 {
		return ci.FieldErrorf(ci.Forbidden, "token", "this join token is used up: it was for %d; create another", t.Uses)
	}
	if x.t.nodeIDTaken(n.ID) {
		return ci.FieldErrorf(ci.Conflict, "node_id", "node %s already exists: every node needs its own ID, even on a copied disk", n.ID)
	}
	n.Token, n.Pool, n.Tags, n.JoinedAt, n.Removed = t.ID, t.Pool, maps.Clone(t.Tags), x.stamp.Wall, nil
	x.t.nodes.put(n.ID, &n)
	x.admitScaled(&n)
	used := *t
	used.Left--
	x.t.joins.put(t.ID, &used)
	x.record(ci.AuditEntry{
		Tenant: x.t.pool(t.Pool).owner(), After: fmt.Sprintf("%s %s %s", n.Role, n.ID, n.Name), Reason: "with " + joinText(&used),
	}, true)
	return nil
}

// joinToken returns the token whose secret has the given hash, or why it cannot be used. Only a holder of the secret
// learns anything from the error.
func (t *tables) joinToken(hash string, role ci.NodeRole, now ci.ClusterTime) (*ci.JoinToken, error) {
	var found *ci.JoinToken
	if hash != "" {
		t.joins.indexes[joinsByHash].ascend(hash+sep, func(s string) bool {
			found, _ = t.joins.get(ci.TokenID(split(s)[1]))
			return false
		})
	}
	switch {
	case found == nil:
		return nil, ci.FieldErrorf(ci.Forbidden, "token", "this join token is not known here: it is mistyped, revoked, or expired long ago")
	case now >= found.Expires:
		return nil, ci.FieldErrorf(ci.Forbidden, "token", "this join token has expired; create another")
	case found.Role != role:
		return nil, ci.FieldErrorf(ci.Forbidden, "token", "this join token is for %ss, not %ss", found.Role, role)
	case !t.ownerAdministers(found):
		return nil, ci.FieldErrorf(ci.Forbidden, "token", "the user who created this join token is no longer an admin; create another")
	}
	return found, nil
}

func (t *tables) nodeByKey(token ci.TokenID, key string) (found *ci.Node) {
	t.nodes.indexes[nodesByKey].ascend(join(string(token), key)+sep, func(s string) bool {
		found, _ = t.nodes.get(split(s)[2])
		return false
	})
	return found
}

// nodeIDTaken reports whether a node or agent has the ID.
func (t *tables) nodeIDTaken(id string) bool {
	if _, ok := t.nodes.get(id); ok {
		return true
	}
	_, ok := t.agents.get(ci.AgentID(id))
	return ok
}

func (o *RemoveNode) apply(x *tx) error {
	if err := checkID("node", o.ID); err != nil {
		return err
	}
	if o.Role != ci.NodeAgent && o.Role != ci.NodeCoordinator {
		return ci.FieldErrorf(ci.Invalid, "role", "cannot remove a %q: a node is an agent or a coordinator", o.Role)
	}
	n := ci.Node{ID: o.ID, Role: o.Role}
	if old, ok := x.t.nodes.get(o.ID); ok {
		if old.Removed != nil {
			return nil
		}
		n = *old
	}
	if n.Role != o.Role {
		return ci.Errorf(ci.Conflict, "node %s has the role %s, not %s", o.ID, n.Role, o.Role)
	}
	agent, isAgent := x.t.agents.get(ci.AgentID(o.ID))
	if o.Role == ci.NodeAgent && !isAgent && n.Key == "" {
		return ci.Errorf(ci.NotFound, "there is no agent %s", o.ID)
	}
	n.Removed = &ci.Removal{By: x.actor, Note: o.Note, At: x.stamp.Wall}
	tenant := x.t.pool(n.Pool).owner()
	if isAgent {
		gone := *agent
		gone.State, n.Name, tenant = ci.AgentGone, agent.Name, agent.Tenant
		x.putAgent(&gone) // counts as seen now, because its attempts may keep running for lost_after
	}
	x.t.nodes.put(n.ID, &n)
	x.changes.nodes[n.ID] = struct{}{}
	x.record(ci.AuditEntry{Tenant: tenant, Reason: o.Note, Before: fmt.Sprintf("%s %s %s", n.Role, n.ID, n.Name)}, true)
	return nil
}

// assignPool gives a registering agent the pool and tags of its join token. It refuses a removed agent.
func (x *tx) assignPool(a *ci.Agent) error {
	n, ok := x.t.nodes.get(string(a.ID))
	a.Pool, a.Tenant = ci.DefaultPool, ""
	if !ok {
		return x.checkBootstrapAgent(a)
	}
	if n.Removed != nil {
		return ci.FieldErrorf(ci.Forbidden, FieldRemoved, "agent %s was removed from the cluster, by %s", a.ID, n.Removed.By.Name)
	}
	x.clearLeft(n)
	a.Pool, a.Tenant = n.Pool, x.t.pool(n.Pool).owner()
	if len(n.Tags) > 0 {
		tags := maps.Clone(a.Tags)
		if tags == nil {
			tags = map[string]string{}
		}
		maps.Copy(tags, n.Tags)
		a.Tags = tags
	}
	return nil
}

// checkBootstrapAgent accepts an agent without a node row as the cluster's initial agent. After a restore or recovery
// it refuses unknown agents, because the state may have forgotten recent joins: such an agent may belong to one
// tenant, and must not run the steps of others.
func (x *tx) checkBootstrapAgent(a *ci.Agent) error {
	if _, known := x.t.agents.get(a.ID); known || x.t.meta.Cluster.Epoch <= 1 {
		return nil
	}
	return ci.Errorf(ci.Forbidden,
		"agent %s (%s) joined after the restored snapshot was taken, so its pool is unknown: join it again on its host, with a new token: slipway agent join --force", a.ID, a.Name)
}

func (o *RecordRefusal) apply(x *tx) error {
	x.record(ci.AuditEntry{
		Action: ci.Cut(o.Action, MaxRefusal), Before: ci.Cut(o.Principal, MaxRefusal), After: "refused", Reason: ci.Cut(o.Reason, MaxRefusal),
	}, true)
	return nil
}

package consensus

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/coordinator/cluster/membership"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	// maxLag is how many entries a node may lag and still count as caught up.
	maxLag        = 512
	changeTimeout = 10 * time.Second
	// maxNonMemberProbes limits the non-members that one check queries. Any holder of the gossip key can
	// announce an unlimited number.
	maxNonMemberProbes = 16
	// changeRetry is the pause after a change that raft refused.
	changeRetry = time.Second
)

// Membership configures how the leader manages the Raft members.
type Membership struct {
	Voters    int           // maximum number of voters; default 5
	Stabilise time.Duration // how long a new member must stay caught up before it becomes a voter; default 10 s
	DeadAfter time.Duration // how long a member may be unreachable before it is removed; default 5 min
	Every     time.Duration // interval between checks; default 1 s
	// Removed reports whether a node was permanently removed. Optional.
	Removed func(nodeID string) bool
}

func (m Membership) withDefaults() Membership {
	if m.Voters == 0 {
		m.Voters = 5
	}
	if m.Stabilise == 0 {
		m.Stabilise = 10 * time.Second
	}
	if m.DeadAfter == 0 {
		m.DeadAfter = 5 * time.Minute
	}
	if m.Every == 0 {
		m.Every = time.Second
	}
	if m.Removed == nil {
		m.Removed = func(string) bool { return false }
	}
	return m
}

// KeepMembers adds, promotes and removes members until ctx ends. It runs on the leader. Package membership
// decides the changes.
func (n *Node) KeepMembers(ctx context.Context) error {
	k := &memberTracker{n: n, m: n.cfg.Membership.withDefaults(), began: time.Now(), lastContact: map[string]time.Time{}, stableSince: map[string]time.Time{}}
	for ctx.Err() == nil {
		wait := k.m.Every
		nodes, index := k.observe(ctx)
		if c, ok := membership.Next(n.cfg.ID, nodes, k.policy()); ok && ctx.Err() == nil {
			if err := n.changeMembers(c, index); err != nil {
				n.cfg.Log.Info("cannot change the members yet", "change", c.Action, "node", c.Node.ID, "err", err)
				wait = max(wait, changeRetry)
			} else {
				n.cfg.Log.Info("members changed", "change", c.Action, "node", c.Node.ID, "zone", c.Node.Zone, "why", c.Why)
				wait = 0
			}
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
		}
	}
	return nil
}

// memberTracker holds the leader's observations of the nodes. It starts empty in each term, so that a node is
// not declared dead because the previous leader could not reach it.
type memberTracker struct {
	n           *Node
	m           Membership
	began       time.Time
	lastContact map[string]time.Time // when each node last responded
	stableSince map[string]time.Time // since when each node has been caught up
	warned      bool
}

func (k *memberTracker) policy() membership.Policy {
	return membership.Policy{
		Voters: k.m.Voters, Stabilise: k.m.Stabilise, DeadAfter: k.m.DeadAfter,
		// Raft's lease is fixed at startup, and that of the Single profile is too short for a round trip to
		// other voters.
		Promote: k.n.cfg.Profile.Lease >= Region().Lease,
	}
}

// observe queries the members and the nodes that want to join. It returns their status and the index of the
// Raft configuration that it used.
func (k *memberTracker) observe(ctx context.Context) ([]membership.Node, uint64) {
	n := k.n
	servers, index := n.configuration()
	nodes := map[string]*membership.Node{}
	for _, s := range n.discovered() {
		nodes[s.ID] = &membership.Node{ID: s.ID, Addr: s.Addr}
	}
	nonMembers := slices.DeleteFunc(slices.Collect(maps.Keys(nodes)), func(id string) bool {
		return slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
	})
	for _, id := range nonMembers[min(len(nonMembers), maxNonMemberProbes):] { // map order varies, so each is eventually probed
		delete(nodes, id)
	}
	for _, s := range servers {
		id := string(s.ID)
		if nodes[id] == nil {
			nodes[id] = &membership.Node{ID: id, Addr: unqualified(s.Address)}
		}
		nodes[id].Member, nodes[id].Voter = true, s.Suffrage == raft.Voter
		nodes[id].Known = unqualified(s.Address)
	}
	last := n.raft.LastIndex()
	answers, errs := n.HelloAll(ctx, slices.DeleteFunc(slices.Collect(maps.Keys(nodes)), func(id string) bool { return id == n.cfg.ID }))
	now := time.Now()
	var all []membership.Node
	for id, node := range nodes {
		node.Removed = k.m.Removed(id)
		if id == n.cfg.ID {
			node.Verified, node.Zone, node.Stable, node.Addr = true, n.cfg.Zone, k.m.Stabilise, n.cfg.Addr
		} else {
			k.updateHealth(node, answers[id], errs[id], last, now)
		}
		if node.Member && node.Verified && node.Addr != node.Known && !n.isAt(ctx, id, node.Addr) {
			node.Addr = node.Known
		}
		all = append(all, *node)
	}
	k.warn(all)
	return all, index
}

// isAt reports whether the node's certificate is served at addr. Without this check, any holder of the gossip
// key could permanently change a member's address.
func (n *Node) isAt(ctx context.Context, id, addr string) bool {
	if id == n.cfg.ID {
		return true
	}
	conn, err := n.peers.dialer.dialAddr(ctx, id, pki.ProtoHTTP, addr)
	if err != nil {
		n.cfg.Log.Debug("a member's address differs from the one in gossip", "node", id, "addr", addr, "err", err)
		return false
	}
	_ = conn.Close() // only the handshake was needed
	return true
}

// updateHealth fills in a node's health from its Hello response, which is nil after an error.
func (k *memberTracker) updateHealth(node *membership.Node, h *pb.HelloResponse, err error, last uint64, now time.Time) {
	alive := h != nil || node.Member && k.n.heartbeats.ok(node.ID)
	if alive {
		k.lastContact[node.ID] = now
	}
	lastContact, ok := k.lastContact[node.ID]
	if !ok {
		lastContact = k.began
	}
	node.Silent = now.Sub(lastContact)
	if h == nil {
		delete(k.stableSince, node.ID)
		if !node.Member {
			k.n.cfg.Log.Debug("a coordinator that gossip knows does not answer", "node", node.ID, "addr", node.Addr, "err", err)
		}
		return
	}
	node.Verified, node.Zone = true, h.GetZone()
	if h.GetApplied()+maxLag < last || h.GetLeader() != k.n.cfg.ID {
		delete(k.stableSince, node.ID)
		return
	}
	if _, ok := k.stableSince[node.ID]; !ok {
		k.stableSince[node.ID] = now
	}
	node.Stable = now.Sub(k.stableSince[node.ID])
}

// warn logs once per term that this leader's profile does not allow other voters.
func (k *memberTracker) warn(nodes []membership.Node) {
	if k.warned || k.policy().Promote || len(nodes) < 2 {
		return
	}
	k.warned = true
	k.n.cfg.Log.Warn("this coordinator uses single-node Raft timeouts, so other members join as non-voters", "node", k.n.cfg.ID)
}

// changeMembers applies one membership change. Raft refuses it if index is not zero and the configuration has
// changed since that index.
func (n *Node) changeMembers(c membership.Change, index uint64) error {
	id, addr := raft.ServerID(c.Node.ID), raft.ServerAddress(c.Node.Addr)
	var f raft.IndexFuture
	switch {
	case c.Action == membership.Promote || c.Action == membership.Move && c.Node.Voter:
		f = n.raft.AddVoter(id, addr, index, changeTimeout)
	case c.Action == membership.Add || c.Action == membership.Move:
		f = n.raft.AddNonvoter(id, addr, index, changeTimeout)
	case c.Action == membership.Demote:
		f = n.raft.DemoteVoter(id, index, changeTimeout)
	case c.Action == membership.Remove:
		f = n.raft.RemoveServer(id, index, changeTimeout)
	default:
		return ci.Errorf(ci.Internal, "unknown membership change %q", c.Action)
	}
	if err := f.Error(); err != nil {
		return ci.Errorf(ci.Unavailable, "cannot %s member %s: %w", c.Action, c.Node.ID, err)
	}
	return nil
}

// heartbeatFailures is the set of members that Raft's heartbeats do not reach.
type heartbeatFailures struct{ failing sync.Map }

func (b *heartbeatFailures) ok(id string) bool {
	_, bad := b.failing.Load(id)
	return !bad
}

// watch is a raft.Observer filter that records the observation and never passes it on.
func (b *heartbeatFailures) watch(o *raft.Observation) bool {
	switch d := o.Data.(type) {
	case raft.FailedHeartbeatObservation:
		b.failing.Store(string(d.PeerID), true)
	case raft.ResumedHeartbeatObservation:
		b.failing.Delete(string(d.PeerID))
	case raft.PeerObservation:
		b.failing.Delete(string(d.Peer.ID))
	}
	return false
}

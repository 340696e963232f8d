package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Stats holds a node's Raft statistics, for pages and metrics.
type Stats struct {
	State     string // leader, follower, candidate
	Term      uint64
	LastIndex uint64 // of the log
	Applied   uint64 // by the state
	Members   int
	// Totals of what this process has committed as the leader.
	Entries, Commands uint64
	LargestEntry      uint64 // bytes
}

// Stats returns the node's current statistics.
func (n *Node) Stats() Stats {
	return Stats{
		State: stateNames[n.raft.State()], Term: n.raft.CurrentTerm(),
		LastIndex: n.raft.LastIndex(), Applied: n.Index(), Members: len(n.servers()),
		Entries: n.entries.Load(), Commands: n.commands.Load(), LargestEntry: n.largest.Load(),
	}
}

var stateNames = map[raft.RaftState]string{
	raft.Leader: "leader", raft.Follower: "follower", raft.Candidate: "candidate", raft.Shutdown: "shutdown",
}

func (n *Node) isRaftLeader() bool { return n.raft.State() == raft.Leader }

// IsLeader reports whether this node is serving a term as the leader. The result can be stale; only Verify
// and Propose confirm leadership.
func (n *Node) IsLeader() bool {
	t, _ := n.terms.get()
	return t != nil
}

// Leader returns the node address of the leader that this node knows of.
func (n *Node) Leader() (addr string, ok bool) {
	a, _ := n.raft.LeaderWithID()
	return unqualified(a), a != ""
}

// HeardLeader returns the time of the last contact with a leader, or zero if there was none. On the leader it
// returns the current time.
func (n *Node) HeardLeader() time.Time {
	if n.isRaftLeader() {
		return time.Now()
	}
	return n.raft.LastContact()
}

// Others returns the ids of the other members.
func (n *Node) Others() []string {
	var ids []string
	for _, s := range n.servers() {
		if id := string(s.ID); id != n.cfg.ID {
			ids = append(ids, id)
		}
	}
	return ids
}

// Index returns the index of the last entry that the state has applied.
func (n *Node) Index() uint64 { return n.cfg.Store.View().Index() }

// Now returns the cluster time. On the leader it advances between entries. On a follower it is the time of
// the last applied entry.
func (n *Node) Now() ci.ClusterTime {
	last := n.cfg.Store.View().Stamp().Cluster
	if t, _ := n.terms.get(); t != nil {
		return max(t.now(), last)
	}
	return last
}

// WaitLeader returns once this node is serving a term as the leader, or knows that another member is the
// leader.
func (n *Node) WaitLeader(ctx context.Context) error {
	for {
		current, changed := n.terms.get()
		if current != nil {
			return nil
		}
		if _, known := n.Leader(); known && !n.isRaftLeader() {
			return nil
		}
		select {
		case <-changed:
		case <-n.failed:
			return n.failure
		case <-ctx.Done():
			return ci.Errorf(ci.Unavailable, "no coordinator leads the cluster: %w", context.Cause(ctx))
		}
	}
}

// Join adds a voter or updates its address. It works only on the leader.
func (n *Node) Join(ctx context.Context, nodeID, addr string) error {
	timeout := time.Duration(0)
	if d, ok := ctx.Deadline(); ok {
		timeout = time.Until(d)
	}
	f := n.raft.AddVoter(raft.ServerID(nodeID), raft.ServerAddress(addr), 0, timeout)
	if err := f.Error(); err != nil {
		return ci.Errorf(ci.Unavailable, "cannot add member %s at %s: %w", nodeID, addr, err)
	}
	return nil
}

// configuration returns the members of Raft's latest configuration, and the index that Raft reports for it.
// In hashicorp/raft 1.7.3, that index is always 0.
func (n *Node) configuration() ([]raft.Server, uint64) {
	f := n.raft.GetConfiguration()
	if f.Error() != nil {
		return nil, 0 // shut down
	}
	return f.Configuration().Servers, f.Index()
}

func (n *Node) servers() []raft.Server {
	f := n.raft.GetConfiguration()
	if f.Error() != nil {
		return nil // shut down
	}
	return f.Configuration().Servers
}

// Voters returns how many members vote.
func (n *Node) Voters() int {
	voters := 0
	for _, s := range n.servers() {
		if s.Suffrage == raft.Voter {
			voters++
		}
	}
	return voters
}

package consensus

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// position identifies an entry of the log.
type position struct{ index, term uint64 }

// notices notifies followers of a commit immediately. Raft sends its commit index only with the next entry or
// after Profile.Commit, and a follower applies nothing before that.
//
// A notice is an ordinary AppendEntries request without entries, so any release accepts it. It names one
// committed entry as both the previous entry and the commit index. A follower that passes Raft's check of the
// previous entry has exactly the committed log up to there, so a notice is safe however late it arrives.
type notices struct {
	tasks *lifecycle.Tasks
	send  func(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error

	mu        sync.Mutex
	committed position
	term      uint64 // in which the followers have answered
	followers map[raft.ServerID]*follower
}

// follower is what one member has acknowledged in the current term.
type follower struct {
	id         raft.ServerID
	addr       raft.ServerAddress
	header     raft.AppendEntriesRequest // Raft's own identification of this leader and its term
	stored     uint64                    // index of its last entry
	sentCommit uint64                    // the highest commit index sent to it
	sending    bool                      // a notice is in flight; a member that hangs gets no more
}

// announce notifies the followers of a commit, unless a queued entry is about to carry the commit index.
func (n *Node) announce(entry position) {
	if n.queue.empty() {
		n.notices.commit(entry)
	}
}

// acknowledged records a request of Raft's that a follower has accepted.
func (c *notices) acknowledged(id raft.ServerID, addr raft.ServerAddress, req *raft.AppendEntriesRequest) {
	if len(req.Entries) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if req.Term < c.term {
		return
	}
	if req.Term > c.term {
		c.term, c.followers = req.Term, map[raft.ServerID]*follower{}
	}
	f := c.followers[id]
	if f == nil {
		f = &follower{id: id, header: raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term}}
		c.followers[id] = f
	}
	f.addr, f.stored, f.sentCommit = addr, req.Entries[len(req.Entries)-1].Index, max(f.sentCommit, req.LeaderCommitIndex)
	c.notifyLocked(f) // the entry may have been committed without this follower
}

// commit announces a committed entry, if this node appended it as the leader.
func (c *notices) commit(entry position) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.committed = entry
	for _, f := range c.followers {
		c.notifyLocked(f)
	}
}

func (c *notices) notifyLocked(f *follower) {
	entry := c.committed
	if f.sending || entry.term != f.header.Term || entry.index <= f.sentCommit || entry.index > f.stored {
		return
	}
	req, addr := f.header, f.addr
	req.PrevLogEntry, req.PrevLogTerm, req.LeaderCommitIndex = entry.index, entry.term, entry.index
	f.sentCommit = entry.index
	f.sending = c.tasks.Go("commit notice", func(context.Context) {
		// Raft's own requests make up for a lost notice, and discover a newer term.
		_ = c.send(f.id, addr, &req, new(raft.AppendEntriesResponse))
		c.mu.Lock()
		defer c.mu.Unlock()
		f.sending = false
		c.notifyLocked(f)
	})
}

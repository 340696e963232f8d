package consensus

import (
	"context"
	"sync"

	"github.com/slipway-ci/slipway/shared/ci"
)

// applied wakes those who wait for an entry to be applied here.
type applied struct {
	work sync.Mutex // held while an entry is applied; see Pulse

	mu      sync.Mutex
	changed chan struct{} // closed at the next entry; nil when nobody waits
}

// next returns a channel that is closed at the next entry. Take it before
// looking at the state.
func (a *applied) next() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return a.changed
}

func (a *applied) tell() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// WaitApplied returns once the state here has applied the entry of that index,
// which must be one of commands. It is ci.Unavailable, or ci.Canceled, when ctx
// ends before.
func (n *Node) WaitApplied(ctx context.Context, index uint64) error {
	for {
		next := n.applied.next()
		have := n.Index()
		if have >= index {
			return nil
		}
		select {
		case <-next:
		case <-n.ctx.Done():
			return ci.Errorf(ci.Unavailable, "this coordinator is stopping, and has not applied entry %d of the log", index)
		case <-ctx.Done():
			return gaveUp(ctx, "the change was made, but this coordinator is behind: repeat with the same key")
		}
	}
}

// CatchUp returns once the state here is as far as the leader's was when it was asked.
// Unlike Verify it appends nothing to the log, and a leader that was deposed a moment ago
// can occasionally pass.
func (n *Node) CatchUp(ctx context.Context) (err error) {
	n.Patiently(ctx, func() bool {
		err = n.catchUpOnce(ctx)
		return !Unsent(err)
	})
	return err
}

func (n *Node) catchUpOnce(ctx context.Context) error {
	leader, known := n.LeaderID()
	if !known {
		return n.notLeading()
	}
	if leader == n.cfg.ID {
		return n.confirmLeadership(ctx)
	}
	h, err := n.Hello(ctx, leader)
	if err != nil {
		return err
	}
	return n.WaitApplied(ctx, h.GetStateIndex())
}

// confirmLeadership waits for a quorum to answer a heartbeat. A process that was paused
// still believes that it leads when it resumes.
func (n *Node) confirmLeadership(ctx context.Context) error {
	answer := make(chan error, 1)
	// Before its term begins, a new leader has not applied its predecessor's entries.
	if !n.IsLeader() || !n.tasks.Go("confirm", func(context.Context) { answer <- n.raft.VerifyLeader().Error() }) {
		return n.notLeading()
	}
	select {
	case err := <-answer:
		if err != nil {
			return n.notLeading()
		}
		return nil
	case <-ctx.Done():
		return gaveUp(ctx, "nothing was changed")
	}
}

// Pulse returns once raft's own loop has answered and no entry is being applied: the
// proof that this node does not hang, whether or not there is a leader.
func (n *Node) Pulse() {
	_ = n.raft.VerifyLeader().Error() // any answer is one
	n.applied.work.Lock()
	defer n.applied.work.Unlock()
}

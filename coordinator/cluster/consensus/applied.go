package consensus

import (
	"context"
	"sync"

	"github.com/slipway-ci/slipway/shared/ci"
)

// applyNotifier wakes goroutines that wait for an entry to be applied locally.
type applyNotifier struct {
	applying sync.Mutex // held while an entry is applied; see Pulse

	mu      sync.Mutex
	changed chan struct{} // closed at the next entry; nil without waiters
}

// next returns a channel that is closed when the next entry is applied. Call it before reading the state, so
// that no entry is missed.
func (a *applyNotifier) next() <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed == nil {
		a.changed = make(chan struct{})
	}
	return a.changed
}

func (a *applyNotifier) notify() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed != nil {
		close(a.changed)
		a.changed = nil
	}
}

// WaitApplied returns once the local state has applied the entry at index, which must be a command entry. It
// returns ci.Unavailable or ci.Canceled if ctx ends first.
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
			return contextError(ctx, "the change was made, but this coordinator is behind: repeat with the same idempotency key")
		}
	}
}

// Pulse returns once Raft's main loop has responded and no entry is being applied. It proves to a watchdog
// that the node is not hung, and works without a leader.
func (n *Node) Pulse() {
	_ = n.raft.VerifyLeader().Error() // an error is a response too
	n.applied.applying.Lock()
	defer n.applied.applying.Unlock()
}

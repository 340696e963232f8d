package consensus

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/shared/ci"
)

// transferRefusals measures how long Raft has refused all writes because of a leadership transfer.
type transferRefusals struct {
	mu    sync.Mutex
	since time.Time // zero unless the last write was refused
}

func (r *transferRefusals) reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.since = time.Time{}
}

// observe records the result of a write, and returns how long writes have been refused.
func (r *transferRefusals) observe(err error, now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !errors.Is(err, raft.ErrLeadershipTransferInProgress) {
		r.since = time.Time{}
		return 0
	}
	if r.since.IsZero() {
		r.since = now
	}
	return now.Sub(r.since)
}

// transferLimit exceeds every transfer that ends by itself. The slowest waits for an unresponsive target
// until the transport gives up.
func (n *Node) transferLimit() time.Duration {
	return dialTimeout + transportTimeout + hangElections*n.cfg.Profile.Election
}

// awaitWrite returns the error of a write to Raft, and stops the node if a leadership transfer never ends.
// An interrupted transfer can block on a replication goroutine that has exited (hashicorp/raft#696). Raft then
// refuses all writes and further transfers, also in later terms, while its heartbeats prevent an election.
// Only a restart clears that state.
func (n *Node) awaitWrite(write raft.Future) error {
	err := write.Error()
	refused := n.refusals.observe(err, time.Now())
	if refused > n.transferLimit() {
		n.fail(ci.Errorf(ci.Internal,
			"a leadership transfer has blocked all writes for %s; this coordinator stops so that another can lead: start it again", refused.Round(time.Second)))
	}
	return err
}

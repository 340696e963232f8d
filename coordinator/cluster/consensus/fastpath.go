package consensus

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// transport is what a node requires of Raft's transport. Raft turns pre-votes off for a
// transport, or a wrapper of one, that lacks the method.
type transport interface {
	raft.Transport
	raft.WithPreVote
}

// fastPath is the transport as Raft sees it. Raft handles heartbeats on the transport's goroutines,
// concurrently with its main loop. That is safe only if the heartbeat changes neither the role nor the term:
// a leader whose term changes under it writes its own entries in the next leader's term, and members then
// commit different entries at one index (hashicorp/raft#695). fastPath therefore passes only a follower's
// heartbeats of its current term to the handler, and all others to the main loop.
type fastPath struct {
	transport

	tasks  *lifecycle.Tasks          // runs forward
	rpcs   chan raft.RPC             // to Raft's main loop
	closed <-chan struct{}           // closed when the node closes
	raft   atomic.Pointer[raft.Raft] // nil while Raft starts

	mu      sync.RWMutex // held for reading while a heartbeat is handled
	stopped bool
}

// Consumer implements raft.Transport.
func (p *fastPath) Consumer() <-chan raft.RPC { return p.rpcs }

// forward passes the transport's other requests to the main loop, until ctx ends.
func (p *fastPath) forward(ctx context.Context) {
	requests := p.transport.Consumer()
	for {
		select {
		case rpc := <-requests:
			p.enqueue(rpc)
		case <-ctx.Done():
			return
		}
	}
}

// enqueue waits for the main loop to take rpc. It returns false if the node closes first.
func (p *fastPath) enqueue(rpc raft.RPC) bool {
	select {
	case p.rpcs <- rpc:
		return true
	case <-p.closed:
		return false
	}
}

// enable opens the fast path. A follower can become a candidate between the check of a heartbeat and its
// handling, and the handler would then write the old term over the election's. Raft calls an observer's
// filter on the goroutine that changes the role, so the filter delays the election until no heartbeat is
// being handled.
func (p *fastPath) enable(r *raft.Raft) {
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if o.Data == raft.Candidate {
			p.mu.Lock()
			defer p.mu.Unlock()
		}
		return false
	}))
	p.raft.Store(r)
}

// SetHeartbeatHandler implements raft.Transport.
func (p *fastPath) SetHeartbeatHandler(handle func(raft.RPC)) {
	p.transport.SetHeartbeatHandler(func(rpc raft.RPC) {
		accepted := p.tryHandle(rpc, handle) || p.enqueue(rpc)
		if !accepted {
			rpc.Respond(nil, raft.ErrRaftShutdown)
		}
	})
}

// tryHandle calls handle if this node is a follower in the heartbeat's term, and reports whether it did.
func (p *fastPath) tryHandle(rpc raft.RPC, handle func(raft.RPC)) bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	r := p.raft.Load()
	heartbeat, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if p.stopped || r == nil || !ok {
		return false
	}
	if r.State() != raft.Follower || r.CurrentTerm() != heartbeat.Term {
		return false
	}
	handle(rpc)
	return true
}

// stop waits for the heartbeats that are being handled, and closes the fast path. Neither Raft's Shutdown
// nor the transport's Close waits for them, and Raft panics if one writes the term to a closed log.
func (p *fastPath) stop() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = true
}

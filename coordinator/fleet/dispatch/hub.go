package dispatch

import (
	"sync"
	"sync/atomic"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// hub tracks the open streams, one for each agent. They share one state watcher, so the cost of a change
// depends on the agents that it affects, not on the number connected.
type hub struct {
	mu      sync.Mutex
	streams map[ci.AgentID]*stream
	stopped bool
}

// stream is an agent's open stream of assignments.
type stream struct {
	draining bool // as of the last message; only the sender uses it

	agent       ci.AgentID
	woken       chan struct{} // holds a value when there may be something to send
	done        chan struct{} // closed when another stream has replaced this one, or the hub stops
	once        sync.Once
	keyRevision atomic.Uint64 // revision of the keys that the agent has

	mu     sync.Mutex
	sent   map[ci.AttemptID]sentAttempt // the assignments that the agent has been sent
	tails  []*pb.TailOrder              // to send
	orders []*pb.AgentOrder             // to send
}

func newHub() *hub { return &hub{streams: map[ci.AgentID]*stream{}} }

// open registers a new stream and ends the agent's previous one.
func (h *hub) open(id ci.AgentID) (*stream, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.stopped {
		return nil, ci.Errorf(ci.Unavailable, "this coordinator is stopping")
	}
	if old := h.streams[id]; old != nil {
		old.end()
	}
	st := &stream{agent: id, woken: make(chan struct{}, 1), done: make(chan struct{}), sent: map[ci.AttemptID]sentAttempt{}}
	h.streams[id] = st
	return st, nil
}

// close ends a stream and unregisters it, unless a newer stream has replaced it.
func (h *hub) close(st *stream) {
	st.end()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.streams[st.agent] == st {
		delete(h.streams, st.agent)
	}
}

// size returns the number of open streams.
func (h *hub) size() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.streams)
}

func (h *hub) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stopped = true
	for _, st := range h.streams {
		st.end()
	}
}

func (h *hub) wake(c state.Changes) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if c.All {
		for _, st := range h.streams {
			st.wake()
		}
		return
	}
	for _, id := range c.Agents {
		if st := h.streams[id]; st != nil {
			st.wake()
		}
	}
}

// stream returns an agent's stream; nil when it is not connected here.
func (h *hub) stream(id ci.AgentID) *stream {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.streams[id]
}

// streamForAttempt returns the stream on which the attempt was sent, or nil.
func (h *hub) streamForAttempt(a ci.AttemptID) *stream {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, st := range h.streams {
		if st.has(a) {
			return st
		}
	}
	return nil
}

func (st *stream) wake() {
	select {
	case st.woken <- struct{}{}:
	default:
	}
}

func (st *stream) end() { st.once.Do(func() { close(st.done) }) }

func (st *stream) has(a ci.AttemptID) bool {
	st.mu.Lock()
	defer st.mu.Unlock()
	_, ok := st.sent[a]
	return ok
}

// queueTail queues a request for log records on the stream.
func (st *stream) queueTail(o *pb.TailOrder) {
	st.mu.Lock()
	st.tails = append(st.tails, o)
	st.mu.Unlock()
	st.wake()
}

// queueOrder queues an order on the stream.
func (st *stream) queueOrder(o *pb.AgentOrder) {
	st.mu.Lock()
	st.orders = append(st.orders, o)
	st.mu.Unlock()
	st.wake()
}

func (st *stream) takeOrders() ([]*pb.TailOrder, []*pb.AgentOrder) {
	st.mu.Lock()
	defer st.mu.Unlock()
	tails, orders := st.tails, st.orders
	st.tails, st.orders = nil, nil
	return tails, orders
}

package consensus

import (
	"sync"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// MaxBatch is the maximum size of a batch of commands in bytes, and therefore of a single command.
	MaxBatch = 192 << 10
	// MaxEntry is the maximum size of a log entry in bytes. Larger entries would delay the heartbeats sent on
	// the same connections.
	MaxEntry = 256 << 10

	maxBatchCommands = 4096
	maxWaitingBytes  = 32 << 20
)

// request is a queued command, or a Verify, which has no command.
type request struct {
	cmd     state.Packed
	decoded state.Command // from cmd, so that it equals what the followers read
	verify  bool
	term    uint64 // the only term that may accept it; 0 is any
	done    chan outcome
}

type outcome struct {
	index uint64
	err   error
}

// queue holds requests while an entry is in flight. It is open only while this node is the leader.
type queue struct {
	mu    sync.Mutex
	open  bool
	term  uint64
	items []*request
	bytes int
	wake  chan struct{} // signaled when there may be items
}

func newQueue() *queue { return &queue{wake: make(chan struct{}, 1)} }

func (q *queue) start(term uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.open, q.term = true, term
}

// stop closes the queue and returns the remaining requests.
func (q *queue) stop() []*request {
	q.mu.Lock()
	defer q.mu.Unlock()
	left := q.items
	q.open, q.items, q.bytes = false, nil, 0
	return left
}

// push adds all of ws or none. It is atomic, so that take never sees only some of them. An empty queue
// accepts any size. open is false if the queue is closed or belongs to another term.
func (q *queue) push(ws ...*request) (open bool, err error) {
	bytes := 0
	for _, w := range ws {
		bytes += len(w.cmd)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.open || ws[0].term != 0 && ws[0].term != q.term {
		return false, nil
	}
	if q.bytes > 0 && q.bytes+bytes > maxWaitingBytes {
		return true, ci.BackPressuref("too many changes wait for the log (%d bytes):", q.bytes)
	}
	q.items = append(q.items, ws...)
	q.bytes += bytes
	select {
	case q.wake <- struct{}{}:
	default:
	}
	return true, nil
}

func (q *queue) isOpen() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.open
}

func (q *queue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.items) == 0
}

// remove withdraws w and reports whether it was still queued.
func (q *queue) remove(w *request) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	for i, item := range q.items {
		if item == w {
			q.items = append(q.items[:i:i], q.items[i+1:]...)
			q.bytes -= len(w.cmd)
			return true
		}
	}
	return false
}

// take removes and returns the oldest requests, up to MaxBatch bytes. MaxEntry allows for the framing that
// their entry adds.
func (q *queue) take() []*request {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, bytes := 0, 0
	for n < len(q.items) && n < maxBatchCommands {
		if n > 0 && bytes+len(q.items[n].cmd) > MaxBatch {
			break
		}
		bytes += len(q.items[n].cmd)
		n++
	}
	batch := q.items[:n:n]
	q.items = q.items[n:]
	q.bytes -= bytes
	if len(q.items) > 0 {
		select {
		case q.wake <- struct{}{}:
		default:
		}
	}
	return batch
}

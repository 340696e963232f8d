package consensus

import (
	"sync"

	"github.com/slipway-ci/slipway/coordinator/internal/base/backpressure"
	"github.com/slipway-ci/slipway/coordinator/state"
)

const (
	// MaxBatch is the size in bytes at which a batch of commands closes, and so
	// the most that one command may have.
	MaxBatch = 192 << 10
	// MaxEntry is the size in bytes that no entry of the log ever exceeds:
	// larger ones delay the heartbeats sent on the same connections.
	MaxEntry = 256 << 10

	maxBatchCommands = 4096
	maxWaitingBytes  = 32 << 20
)

// waiting is a command on its way into the log, or a Verify, which has none.
type waiting struct {
	cmd     state.Packed
	decoded state.Command // from cmd, so that it equals what the followers read
	verify  bool
	term    uint64 // the only one in which it is taken; 0 is any
	done    chan outcome
}

type outcome struct {
	index uint64
	err   error
}

// queue holds what waits while the last entry is in flight. It is open only
// while this node leads.
type queue struct {
	mu    sync.Mutex
	open  bool
	term  uint64
	items []*waiting
	bytes int
	wake  chan struct{} // holds one when there may be items
}

func newQueue() *queue { return &queue{wake: make(chan struct{}, 1)} }

func (q *queue) start(term uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.open, q.term = true, term
}

// stop closes the queue and returns what still waited.
func (q *queue) stop() []*waiting {
	q.mu.Lock()
	defer q.mu.Unlock()
	left := q.items
	q.open, q.items, q.bytes = false, nil, 0
	return left
}

// push adds what belongs together, all or none, and at once: whoever takes what waits must not
// come in between. An empty queue takes any size. open is false when nobody here takes it.
func (q *queue) push(ws ...*waiting) (open bool, err error) {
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
		return true, backpressure.Errorf("too many changes wait for the log (%d bytes):", q.bytes)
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

// remove takes w back and reports whether it was still waiting.
func (q *queue) remove(w *waiting) bool {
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

// take returns the next batch in order of arrival: all that waits, up to
// MaxBatch bytes. The entry made of them is larger by its frame, for which MaxEntry has
// room.
func (q *queue) take() []*waiting {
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

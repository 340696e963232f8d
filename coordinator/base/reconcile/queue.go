package reconcile

import (
	"cmp"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const jitter = 0.2

// Queue is the work queue of one loop. Its methods are safe for concurrent use.
type Queue[K comparable] struct {
	cfg  Config[K]
	wake chan struct{} // tells Run that a key may be able to start

	mu      sync.Mutex
	items   map[K]*item // an idle key has none
	ready   []K
	running int
	stopped bool
}

type phase int

const (
	delayed phase = iota // until the time that its Result asked for
	backingOff
	ready
	running
)

// request is the strongest call that added a key.
type request int

const (
	notAdded request = iota
	added
	addedNow
)

type item struct {
	phase   phase
	pending request // while running
	timer   *time.Timer
	backoff *retry.Backoff // nil after a success
}

// New returns an empty queue. It accepts keys before Run is called.
func New[K comparable](cfg Config[K]) *Queue[K] {
	cfg.Workers = cmp.Or(cfg.Workers, 1)
	cfg.MinBackoff = cmp.Or(cfg.MinBackoff, 250*time.Millisecond)
	cfg.MaxBackoff = cmp.Or(cfg.MaxBackoff, time.Minute)
	return &Queue[K]{cfg: cfg, wake: make(chan struct{}, 1), items: map[K]*item{}}
}

// Add schedules a key. It ends a delay but not a backoff, so a reconcile that
// changes the state and then fails cannot cause a hot loop.
func (q *Queue[K]) Add(key K) { q.add(key, added) }

// AddNow is Add that also ends a backoff, for a change that may bring new work, such as a user's request.
// It does not reset the backoff's growth.
func (q *Queue[K]) AddNow(key K) { q.add(key, addedNow) }

func (q *Queue[K]) add(key K, r request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopped {
		return
	}
	it := q.items[key]
	if it == nil {
		it = &item{}
		q.items[key] = it
	}
	switch {
	case it.phase == running:
		it.pending = max(it.pending, r)
	case it.phase == delayed, it.phase == backingOff && r == addedNow:
		q.push(key, it)
	}
}

// push makes a key ready. The caller holds q.mu.
func (q *Queue[K]) push(key K, it *item) {
	if it.timer != nil {
		it.timer.Stop()
	}
	it.phase, it.timer = ready, nil
	q.ready = append(q.ready, key)
	q.signal()
}

// pushAfter makes a key ready after a delay. The caller holds q.mu.
func (q *Queue[K]) pushAfter(key K, it *item, p phase, delay time.Duration) {
	if delay <= 0 {
		q.push(key, it)
		return
	}
	var timer *time.Timer
	timer = time.AfterFunc(delay, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if it.timer == timer && !q.stopped { // the timer may have fired while it was being stopped
			q.push(key, it)
		}
	})
	it.phase, it.timer = p, timer
}

func (q *Queue[K]) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take returns the keys that can start, and marks them as running.
func (q *Queue[K]) take() []K {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := min(len(q.ready), q.cfg.Workers-q.running)
	keys := q.ready[:n]
	q.ready = q.ready[n:]
	q.running += n
	for _, key := range keys {
		it := q.items[key]
		it.phase, it.pending = running, notAdded
	}
	return keys
}

// release frees a key's worker and decides when the key runs next.
func (q *Queue[K]) release(key K, result Result, failed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.stopped {
		return
	}
	q.running--
	if len(q.ready) > 0 {
		q.signal()
	}
	it := q.items[key]
	if failed {
		q.pushAfter(key, it, backingOff, q.retryDelay(it, result))
		return
	}
	it.backoff = nil
	switch {
	case it.pending != notAdded:
		q.push(key, it)
	case result.again:
		q.pushAfter(key, it, delayed, result.delay)
	default:
		delete(q.items, key)
	}
}

func (q *Queue[K]) retryDelay(it *item, result Result) time.Duration {
	if it.backoff == nil {
		it.backoff = &retry.Backoff{Initial: q.cfg.MinBackoff, Max: q.cfg.MaxBackoff, Jitter: jitter}
	}
	delay := it.backoff.Next()
	switch {
	case it.pending == addedNow:
		return 0
	case result.again:
		return min(delay, result.delay)
	}
	return delay
}

// depth counts the keys that wait for a worker or a retry.
func (q *Queue[K]) depth() (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, it := range q.items {
		if it.phase == ready || it.phase == backingOff {
			n++
		}
	}
	return n
}

func (q *Queue[K]) stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, it := range q.items {
		if it.timer != nil {
			it.timer.Stop()
		}
	}
	q.stopped, q.items, q.ready = true, nil, nil
}

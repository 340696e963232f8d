package logship

import "sync"

// quota limits the disk space of all logs that await upload. Its effect depends on how much is used:
//
//	up to 1/2    logs that overflowed resume streaming
//	above 3/4    logs that exceed their share block or overflow
//	above all    every log blocks or overflows
//
// Overflows may use half of the last quarter. The other half is reserved for logs within their
// share, so that one noisy step does not make the other logs overflow.
type quota struct {
	limit int64

	mu        sync.Mutex
	used      int64
	logs      int           // open
	overflows int           // logs that have overflowed
	freed     chan struct{} // closed and replaced when half of the quota is free again
	aboveHalf bool          // more than half of the quota is used
}

func newQuota(limit int64) *quota { return &quota{limit: limit, freed: make(chan struct{})} }

// add adjusts the used bytes by n, which may be negative.
func (q *quota) add(n int64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.used += n
	switch {
	case q.used > q.limit/2:
		q.aboveHalf = true
	case q.aboveHalf:
		q.aboveHalf = false
		close(q.freed)
		q.freed = make(chan struct{})
	}
}

// count adjusts the numbers of open logs and of overflows.
func (q *quota) count(logs, overflows int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.logs += logs
	q.overflows += overflows
}

// full reports whether a log that holds own bytes must not grow.
func (q *quota) full(own int64) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	threshold := q.limit / 4 * 3
	return q.used > q.limit || q.used > threshold && own > threshold/int64(max(q.logs, 1))
}

// exceeded reports whether usage is above the limit.
func (q *quota) exceeded() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.used > q.limit
}

// overflowLimit returns the disk space that one overflow may use, in bytes.
func (q *quota) overflowLimit() int64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.used <= q.limit/4*3 {
		return q.limit
	}
	return q.limit / 8 / int64(max(q.overflows, 1))
}

// halfFree reports whether half of the quota is free. If not, the channel is closed once it is.
func (q *quota) halfFree() (bool, <-chan struct{}) {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.used <= q.limit/2, q.freed
}

package memberhealth

import (
	"fmt"
	"slices"
	"sync"
	"time"
)

const (
	// The alerts SlipwayMemberDiskSlow and SlipwayCommitsSlow have the same limits.
	slowFsync  = 100 * time.Millisecond
	slowCommit = 500 * time.Millisecond
	// latencyWindow spans several entries of an idle leader, which commits one every 5 seconds.
	latencyWindow = 30 * time.Second
	// minSeconds is how many seconds must have an operation, so that a single slow one decides nothing.
	minSeconds = 3
	// stalled is the age at which an unfinished operation counts.
	stalled = 5 * time.Second
)

// Latency is how long a coordinator's Raft operations have recently taken. Zero is unknown.
type Latency struct {
	Fsync  time.Duration // to append to the log and sync it
	Commit time.Duration // to replicate and apply an entry; known only on the leader
}

// Warnings names the cause of slow writes, as far as this coordinator knows it.
func (l Latency) Warnings() []string {
	switch {
	case l.Fsync > slowFsync:
		return []string{fmt.Sprintf("its disk is slow: an fsync of the Raft log takes %s; give it a faster disk, or one of its own",
			l.Fsync.Round(time.Millisecond))}
	case l.Commit > slowCommit:
		return []string{fmt.Sprintf("a commit takes %s although its own disk is fast; check the followers' disks, the network and its CPU",
			l.Commit.Round(time.Millisecond))}
	}
	return nil
}

// Timer measures an operation that never runs concurrently with itself. The zero value is ready.
type Timer struct {
	mu      sync.Mutex
	began   time.Time // of the operation in progress
	seconds []second  // oldest first
}

// second adds up the operations that ended within a second.
type second struct {
	start time.Time
	total time.Duration
	count int
}

// Start begins an operation.
func (t *Timer) Start() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.began = time.Now()
}

// Stop ends the operation.
func (t *Timer) Stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if len(t.seconds) == 0 || now.Sub(t.seconds[len(t.seconds)-1].start) >= time.Second {
		t.expire(now)
		t.seconds = append(t.seconds, second{start: now})
	}
	last := &t.seconds[len(t.seconds)-1]
	last.total += now.Sub(t.began)
	last.count++
	t.began = time.Time{}
}

func (t *Timer) expire(now time.Time) {
	t.seconds = slices.DeleteFunc(t.seconds, func(s second) bool { return now.Sub(s.start) > latencyWindow })
}

// Elapsed returns the age of the operation in progress, or 0.
func (t *Timer) Elapsed() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.began.IsZero() {
		return 0
	}
	return time.Since(t.began)
}

// Typical returns the median of the recent seconds' means, or 0 if there are too few. A median of the operations
// would hide a slow disk, which completes far fewer. An operation that takes many seconds counts alone.
func (t *Timer) Typical() time.Duration {
	elapsed := t.Elapsed()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expire(time.Now())
	var means []time.Duration
	for _, s := range t.seconds {
		means = append(means, s.total/time.Duration(s.count))
	}
	slices.Sort(means)
	var typical time.Duration
	allStalled := len(means) > 0 && means[0] >= stalled
	if len(means) >= minSeconds || allStalled {
		typical = means[(len(means)-1)/2]
	}
	if elapsed >= stalled {
		return max(typical, elapsed)
	}
	return typical
}

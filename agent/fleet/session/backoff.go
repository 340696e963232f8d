package session

import (
	"context"
	"math/rand/v2"
	"time"
)

// maxPause is the longest backoff between connection attempts before jitter, and the longest
// reconnection window.
const maxPause = 3 * time.Second

// pause waits before the next connection attempt: for backoff or a random part of the reconnection
// window, whichever is longer. A change among the coordinators ends the backoff but not the random
// part, because all agents see that change at the same time.
func (s *Session) pause(ctx context.Context, backoff time.Duration) {
	delay := time.Duration(rand.Float64() * float64(s.window()))
	s.awaitDiscovery(ctx, backoff-delay)
	select {
	case <-ctx.Done():
	case <-time.After(min(delay, s.window())): // the lease is shorter by now
	}
}

// window returns the time over which reconnection is spread now. An agent with steps spends at most
// a quarter of its remaining lease on it, after reserving the time for a heartbeat.
func (s *Session) window() time.Duration {
	s.mu.Lock()
	window, left := s.reconnectWindow, s.leaseEnd-s.cfg.Boottime()
	s.mu.Unlock()
	if left > 0 && len(s.cfg.Work.Progress()) > 0 {
		window = min(window, (left-heartbeatTimeout)/4)
	}
	return min(max(window, 0), maxPause)
}

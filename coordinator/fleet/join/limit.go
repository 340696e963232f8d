package join

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

const (
	// burst is what one address may ask at once: a rack of hosts behind one
	// translated address, each with a repeat.
	burst = 100
	// perSecond is what comes back of that.
	perSecond = 10
	// maxCallers bounds what is remembered; more make all of them strangers again.
	maxCallers = 4096
)

// limiter is a bucket of calls for each address. Secrets are far too long to be
// guessed at any speed; it keeps signatures and log lines cheap.
type limiter struct {
	mu      sync.Mutex
	buckets map[string]*rate.Limiter
}

func newLimiter() *limiter { return &limiter{buckets: map[string]*rate.Limiter{}} }

func (l *limiter) allow(host string, now time.Time) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	b := l.buckets[host]
	if b == nil {
		if len(l.buckets) >= maxCallers {
			clear(l.buckets)
		}
		b = rate.NewLimiter(perSecond, burst)
		l.buckets[host] = b
	}
	return b.AllowN(now, 1)
}

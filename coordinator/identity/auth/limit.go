package auth

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// How much of a member one caller may take. Whoever only works stays far below it: it is
// there for loops that have gone wild, and for those who mean it.
const (
	// callRate and callStock are the calls of one token: a second, and at once after a
	// pause.
	callRate, callStock = 1000, 10_000
	// maxOpen is how many calls of one token may be open at once; most wait for news.
	maxOpen = 5000
	// strangerRate and strangerStock are those of one address without a good token.
	strangerRate, strangerStock = 10, 200
	// maxCallers bounds what is kept of callers; further ones share one place.
	maxCallers = 10_000
)

// limiter keeps a token bucket per caller. A full bucket equals a new one, so it is dropped.
type limiter struct {
	perSecond rate.Limit
	burst     int

	mu      sync.Mutex
	buckets map[string]*rate.Limiter
	swept   time.Time
}

func newLimiter(perSecond, burst int) *limiter {
	return &limiter{perSecond: rate.Limit(perSecond), burst: burst, buckets: map[string]*rate.Limiter{}}
}

// take admits a call, or returns how long the caller has to wait.
func (l *limiter) take(who string) (wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	l.sweep(now)
	if l.buckets[who] == nil && len(l.buckets) >= maxCallers {
		who = ""
	}
	if l.buckets[who] == nil {
		l.buckets[who] = rate.NewLimiter(l.perSecond, l.burst)
	}
	r := l.buckets[who].ReserveN(now, 1)
	if wait = r.DelayFrom(now); wait > 0 {
		r.CancelAt(now) // a refused call costs nothing
	}
	return wait
}

func (l *limiter) sweep(now time.Time) {
	if now.Sub(l.swept) < time.Second {
		return
	}
	l.swept = now
	for who, b := range l.buckets {
		if b.TokensAt(now) >= float64(l.burst) {
			delete(l.buckets, who)
		}
	}
}

// open counts the calls that are open.
type open struct {
	mu sync.Mutex
	of map[string]int
}

// enter counts a call until leave; false when the caller has too many.
func (o *open) enter(who string) (leave func(), ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.of[who] >= maxOpen {
		return nil, false
	}
	o.of[who]++
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		if o.of[who]--; o.of[who] == 0 {
			delete(o.of, who)
		}
	}, true
}

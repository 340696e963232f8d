// Package retry provides cancelable sleeps, exponential backoff and a retry loop.
package retry

import (
	"cmp"
	"context"
	"math"
	"math/rand/v2"
	"time"
)

// Sleep waits for d. It returns the context's cause if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Pause is Sleep for conditions. It returns false if ctx ends first.
func Pause(ctx context.Context, d time.Duration) bool { return Sleep(ctx, d) == nil }

// Jitter returns a random duration that differs from d by at most the given fraction of d.
func Jitter(d time.Duration, fraction float64) time.Duration {
	return d + time.Duration(float64(d)*fraction*(2*rand.Float64()-1))
}

// Backoff is a series of growing delays. It is not safe for concurrent use.
type Backoff struct {
	Initial time.Duration
	Max     time.Duration // required; it applies before the jitter
	Factor  float64       // default: 2
	Jitter  float64       // a fraction of the delay; default: none

	count int
}

// Spread returns a slowly growing backoff with wide jitter, for many clients that wait for the same server.
func Spread(initial, limit time.Duration) Backoff {
	return Backoff{Initial: initial, Max: limit, Factor: 1.5, Jitter: 0.5}
}

// Delay returns delay number n, for callers that count failures themselves. Up to n = 0, it is the initial delay.
func (b Backoff) Delay(n int) time.Duration {
	growth := math.Pow(cmp.Or(b.Factor, 2), float64(max(n, 0)))
	delay := min(float64(b.Initial)*growth, float64(b.Max))
	return Jitter(time.Duration(delay), b.Jitter)
}

// Next returns the next delay of the series.
func (b *Backoff) Next() time.Duration {
	b.count++
	return b.Delay(b.count - 1)
}

// Sleep waits for the next delay. It returns the context's cause if ctx ends first.
func (b *Backoff) Sleep(ctx context.Context) error { return Sleep(ctx, b.Next()) }

// Reset restarts the series after a success.
func (b *Backoff) Reset() { b.count = 0 }

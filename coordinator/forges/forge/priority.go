package forge

import (
	"context"
	"sync/atomic"
)

// Usage counts the requests that a forge charged to its rate limit.
type Usage struct{ Requests atomic.Int64 }

type lowPriorityKey struct{}

// WithLowPriority marks the requests of ctx as work that can wait, and counts them in u.
// They fail with ErrRateLimited while less than half of the forge's limit remains, which
// reserves the rest for triggers, statuses and merges.
func WithLowPriority(ctx context.Context, u *Usage) context.Context {
	return context.WithValue(ctx, lowPriorityKey{}, u)
}

// LowPriority returns the Usage that WithLowPriority was given, or nil.
func LowPriority(ctx context.Context) *Usage {
	u, _ := ctx.Value(lowPriorityKey{}).(*Usage)
	return u
}

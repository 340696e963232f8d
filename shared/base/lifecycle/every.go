package lifecycle

import (
	"context"
	"time"
)

// Every calls fn once in each pause until ctx ends; it returns nil, as the member of a
// Group that it mostly is. A call that takes longer than the pause delays the next.
func Every(ctx context.Context, pause time.Duration, fn func()) error {
	tick := time.NewTicker(pause)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			fn()
		}
	}
}

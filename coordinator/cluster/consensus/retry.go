package consensus

import (
	"context"
	"errors"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// minLeaderWait is how long a call waits for a leader to accept it, unless the profile needs longer. It
	// covers an election and the start of the new term.
	minLeaderWait = 2 * time.Second
	// The bounds of the retry delay. A leader change triggers a retry immediately.
	minRetryDelay, maxRetryDelay = 50 * time.Millisecond, 400 * time.Millisecond
)

// unsent marks the error of a call that had no effect, because no member was reached or the member refused
// it.
type unsent struct{ error }

func (u unsent) Unwrap() error { return u.error }

// Unsent reports whether err means that no member accepted a call or a proposal. It had no effect, and is
// safe to retry.
func Unsent(err error) bool {
	_, isUnsent := errors.AsType[unsent](err)
	return isUnsent
}

// Patiently retries call with backoff until it returns true. It gives up when ctx ends, the node closes, or
// the time allowed for a failover has passed.
func (n *Node) Patiently(ctx context.Context, call func() (taken bool)) {
	timeout := time.NewTimer(n.cfg.leaderWait)
	defer timeout.Stop()
	delays := retry.Backoff{Initial: minRetryDelay, Max: maxRetryDelay, Jitter: 0.5}
	for {
		_, changed := n.terms.get() // before the call, so that no leader change is missed
		if call() {
			return
		}
		delay := time.NewTimer(delays.Next()) // with jitter, so that callers do not retry together
		select {
		case <-changed:
		case <-delay.C:
		case <-timeout.C:
			delay.Stop()
			return
		case <-ctx.Done():
			delay.Stop()
			return
		case <-n.ctx.Done():
			delay.Stop()
			return
		}
		delay.Stop()
	}
}

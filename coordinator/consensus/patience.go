package consensus

import (
	"context"
	"errors"
	"time"

	"github.com/slipway-ci/slipway/internal/base/retry"
)

const (
	// leaderPatience is how long a call waits for a leader that takes it: an election,
	// and the first moments of whoever has won.
	leaderPatience = 2 * time.Second
	// A leader that nobody reaches is tried again after these pauses, and as soon as this
	// node hears of a change.
	firstAgain, lastAgain = 50 * time.Millisecond, 400 * time.Millisecond
)

// unsent marks the error of a call of which nothing has come: nobody was reached, or who
// was reached did not take it.
type unsent struct{ error }

func (u unsent) Unwrap() error { return u.error }

// Unsent reports whether a call to another member, or a change, has had no effect at all
// because nobody took it. It may be made again.
func Unsent(err error) bool {
	var u unsent
	return errors.As(err, &u)
}

// Patiently makes a call until it is taken, for as long as the cluster may be without a
// leader after it has lost one.
func (n *Node) Patiently(ctx context.Context, call func() (taken bool)) {
	patience := time.NewTimer(n.cfg.patience)
	defer patience.Stop()
	delays := retry.Backoff{Initial: firstAgain, Max: lastAgain, Jitter: 0.5}
	for {
		_, changed := n.terms.get() // before the call, or the change in between is missed
		if call() {
			return
		}
		again := time.NewTimer(delays.Next()) // callers must not retry in step
		select {
		case <-changed:
		case <-again.C:
		case <-patience.C:
			again.Stop()
			return
		case <-ctx.Done():
			again.Stop()
			return
		case <-n.ctx.Done():
			again.Stop()
			return
		}
		again.Stop()
	}
}

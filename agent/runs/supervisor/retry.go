package supervisor

import (
	"context"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// newBackoff returns the retry delays for a transient failure of a coordinator, an engine or a disk. They
// stay short, because a step is waiting.
func newBackoff() retry.Backoff { return retry.Spread(100*time.Millisecond, 2*time.Second) }

// retryForever calls try until it succeeds. It fails only when ctx ends.
func (s *Supervisor) retryForever(ctx context.Context, action string, try func() error) error {
	b := newBackoff()
	for n := 1; ; n++ {
		err := try()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("cannot %s: %w", action, context.Cause(ctx))
		}
		if n == 1 {
			s.deps.Log.Warn("cannot "+action+"; retrying", "error", err)
		}
		if !retry.Pause(ctx, b.Next()) {
			return fmt.Errorf("cannot %s: %w", action, context.Cause(ctx))
		}
	}
}

// isRefusal reports whether a coordinator's error is permanent: the attempt is not assigned to this agent, or
// the request is invalid.
func isRefusal(err error) bool {
	switch ci.KindOf(err) {
	case ci.NotFound, ci.Conflict, ci.Invalid:
		return true
	default:
		return false
	}
}

// recentSet holds a fixed number of the most recently added attempts.
type recentSet struct {
	ids  map[ci.AttemptID]bool
	ring []ci.AttemptID
	next int
}

func newRecentSet(n int) *recentSet {
	return &recentSet{ids: map[ci.AttemptID]bool{}, ring: make([]ci.AttemptID, n)}
}

func (r *recentSet) add(id ci.AttemptID) {
	delete(r.ids, r.ring[r.next])
	r.ring[r.next], r.ids[id] = id, true
	r.next = (r.next + 1) % len(r.ring)
}

func (r *recentSet) has(id ci.AttemptID) bool { return r.ids[id] }

package reconcile

import (
	"context"
	"errors"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Temporary reports whether the same work may succeed later without a user's action: after an
// outage, a timeout, a change of leader, a rate limit or back-pressure. A loop returns such an
// error to its queue, and records any other as the result of the work.
func Temporary(err error) bool {
	var marked interface{ RetryLater() } // a forge's outage or rate limit
	kind := ci.KindOf(err)
	return kind == ci.Unavailable || kind == ci.Canceled || ci.IsBackPressure(err) || errors.As(err, &marked) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

package reconcile

import (
	"context"
	"errors"

	"github.com/slipway-ci/slipway/shared/ci"
)

// retryLater is a forge's outage or rate limit.
type retryLater interface {
	error
	RetryLater()
}

// Temporary reports whether the same work may succeed later without a user's action: after an
// outage, a timeout, a change of leader, a rate limit or back-pressure. A loop returns such an
// error to its queue, and records any other as the result of the work.
func Temporary(err error) bool {
	_, marked := errors.AsType[retryLater](err)
	kind := ci.KindOf(err)
	return kind == ci.Unavailable || kind == ci.Canceled || ci.IsBackPressure(err) || marked ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

package forge

import (
	"errors"
	"fmt"
	"time"
)

// The kinds of failure. Match them with errors.Is.
var (
	// ErrNotFound means that the object does not exist. Forges also answer so for
	// a private repository that the credentials cannot see.
	ErrNotFound = errors.New("not found")
	// ErrDenied means that the credentials are wrong or lack a permission.
	ErrDenied = errors.New("access denied")
	// ErrHidden means that the forge does not show one user's access to Slipway's
	// account. It is an ErrDenied.
	ErrHidden = fmt.Errorf("%w", ErrDenied)
	// ErrRateLimited means that the forge accepts no requests before RetryAt.
	ErrRateLimited error = &temporaryError{"rate limited"}
	// ErrUnavailable means that the forge gave no usable answer. A write may have
	// taken effect nevertheless; all writes are safe to repeat.
	ErrUnavailable error = &temporaryError{"forge is unavailable"}
	// ErrTooLarge means that a file, a text or a list exceeds its limit.
	ErrTooLarge = errors.New("too large")
	// ErrInvalid means that an argument or a webhook body is malformed, or that
	// the forge rejected the request as such.
	ErrInvalid = errors.New("invalid request")
	// ErrSignature means that a webhook's signature is missing or wrong.
	ErrSignature = errors.New("webhook signature is missing or wrong")
)

type temporaryError struct{ text string }

func (e *temporaryError) Error() string { return e.text }

// RetryLater marks the error for reconcile.Temporary, which is in a lower layer than this package.
func (*temporaryError) RetryLater() {}

// RateLimitError is an ErrRateLimited with the time at which the limit ends.
type RateLimitError struct {
	Until time.Time
}

func (e *RateLimitError) Error() string {
	return "rate limited until " + e.Until.UTC().Format(time.RFC3339)
}

func (e *RateLimitError) Unwrap() error { return ErrRateLimited }

// RetryAt returns the time at which a rate-limited call may be repeated. It
// returns false for any other error.
func RetryAt(err error) (time.Time, bool) {
	if limit, ok := errors.AsType[*RateLimitError](err); ok {
		return limit.Until, true
	}
	return time.Time{}, false
}

// Temporary reports whether the same call may succeed later without any change
// by a user.
func Temporary(err error) bool {
	return errors.Is(err, ErrUnavailable) || errors.Is(err, ErrRateLimited)
}

package reconcile

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestTemporary(t *testing.T) {
	t.Parallel()
	for _, err := range []error{
		ci.Errorf(ci.Unavailable, "no leader"), ci.Errorf(ci.Canceled, "the term ended"), context.Canceled, context.DeadlineExceeded,
		ci.BackPressuref("the log is full:"), forge.ErrUnavailable, forge.ErrRateLimited, &forge.RateLimitError{},
	} {
		if !Temporary(err) || !Temporary(fmt.Errorf("wrapped: %w", err)) {
			t.Errorf("%q is not temporary", err)
		}
	}
	for _, err := range []error{
		nil, errors.New("a bug"), forge.ErrDenied, forge.ErrNotFound,
		ci.Errorf(ci.Exhausted, "a quota"), ci.Errorf(ci.Invalid, "a bad file"), ci.Errorf(ci.Conflict, "another version"),
	} {
		if Temporary(err) {
			t.Errorf("%v is temporary", err)
		}
	}
}

package cli

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestExitCodes(t *testing.T) {
	t.Parallel()
	for kind, want := range map[ci.Kind]int{
		ci.Invalid: 2, ci.Conflict: 2, ci.Unsupported: 2, ci.NotFound: 5, ci.Unauthenticated: 6,
		ci.Forbidden: 6, ci.Unavailable: 8, ci.Exhausted: 8, ci.Internal: 9, ci.Canceled: 130,
	} {
		if got := KindCode(ci.Errorf(kind, "x")); got != want {
			t.Errorf("kind %v exits %d, want %d", kind, got, want)
		}
	}
	if got := KindCode(errors.New("open x: no such file")); got != ExitUsage {
		t.Errorf("a plain error exits %d", got)
	}
	var errs strings.Builder
	env := New(nil, nil, &errs)
	// As of a host that does not answer, without --timeout.
	late := ci.Errorf(ci.Unavailable, "no server answers: %w", context.DeadlineExceeded)
	if got := env.ExitCode(t.Context(), late); got != ExitUnavailable || strings.Contains(errs.String(), "--timeout") {
		t.Errorf("a connection that takes too long exits %d: %s", got, errs.String())
	}
}

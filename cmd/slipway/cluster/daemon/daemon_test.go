package daemon

import (
	"errors"
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/ci"
)

// An agent's unit starts it anew unless it ends with exit code 6: that is for ends which
// no start changes, and for no others.
func TestAgentExitCodes(t *testing.T) {
	t.Parallel()
	for want, errs := range map[int][]error{
		cli.ExitAuth: {
			fmt.Errorf("session: %w", ci.FieldErrorf(ci.Conflict, "identity", "another host has a copy")),
			ci.Errorf(ci.Conflict, "another process has taken over: %w", ci.FieldErrorf(ci.Conflict, "incarnation", "on another host")),
			ci.Errorf(ci.Forbidden, "it was removed"),
			ci.Errorf(ci.Unauthenticated, "its certificate has ended"),
		},
		cli.ExitUsage: {
			fmt.Errorf("session: %w", ci.FieldErrorf(ci.Conflict, "name", "another agent has the name")),
			errors.New("supervisor: no space left on device"),
		},
	} {
		for _, err := range errs {
			env := cli.New(nil, t.Output(), t.Output())
			if got := env.ExitCode(t.Context(), Permanent(err)); got != want {
				t.Errorf("%v: exit code %d, want %d", err, got, want)
			}
		}
	}
}

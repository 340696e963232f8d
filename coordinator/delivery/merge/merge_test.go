package merge

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The forge must be read again after a sandbox's result has been written to it, whichever
// earlier state the worker saw last.
func TestWrittenStatusChangesTheInputs(t *testing.T) {
	verifying, ready := &state.Sandbox{State: state.SandboxVerifying}, &state.Sandbox{State: state.SandboxReady}
	unsent := []*state.Report{{Commit: "head", Check: ci.Check{Name: "slipway/shop (sandbox)"}}}
	written := ownStatuses("head", ready, nil)
	for name, earlier := range map[string]string{
		"no sandbox":        ownStatuses("head", nil, nil),
		"verifying":         ownStatuses("head", verifying, nil),
		"ready, but unsent": ownStatuses("head", ready, unsent),
	} {
		if earlier == written {
			t.Errorf("%s has the same inputs as a written result: %q", name, written)
		}
	}
	if ownStatuses("other", ready, unsent) != written {
		t.Error("the status of another commit changes the inputs")
	}
}

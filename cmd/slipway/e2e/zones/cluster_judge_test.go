//go:build e2e

package zones

import (
	"testing"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// running is true of a step whose process has begun, or is over.
func running(s *client.Step) bool {
	a := s.GetAttempts()
	return len(a) > 0 && a[len(a)-1].GetStartedAt() != nil
}

// onePass wants a run whose steps have all passed at their first attempt.
func onePass(t testing.TB, r *client.Run) {
	t.Helper()
	if r.GetState() != "passed" {
		t.Errorf("the run is %s\n%s", r.GetState(), text(r))
		return
	}
	for _, s := range r.GetSteps() {
		if len(s.GetAttempts()) != 1 || s.GetState() != "passed" {
			t.Errorf("step %s is %s after %d attempts: %v", s.GetId(), s.GetState(), len(s.GetAttempts()), s.GetAttempts())
		}
	}
}

// times is how often something is done: with SLIPWAY_CHAOS=1, as `make chaos` has it,
// in full.
func times(usually, inFull int) int {
	if testkit.Full() {
		return inFull
	}
	return usually
}

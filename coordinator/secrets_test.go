package coordinator

import (
	"os"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A coordinator that was down when the wrapping key was created gets it from its
// peers, and a value outlives the leader that encrypted it.
func TestWrappingKeyReachesEveryCoordinator(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	f := newTestCluster(t, func(*Config) {})
	first := f.leader()
	if _, err := first.wired().vault.Seal(t.Context(), "default", "warm-up", []byte("x")); err != nil {
		t.Fatal(err)
	}
	late := f.followers()[0]
	late.kill()
	rotation, err := first.wired().vault.Rotate(t.Context(), ci.System)
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := first.wired().vault.Seal(t.Context(), "default", "test", []byte("value"))
	if err != nil {
		t.Fatal(err)
	}
	late.start()
	late.waitReady()
	eventually(t, "the late member has the new key", func() bool {
		c := late.wired()
		return c.store.View().DataKey(sealed.Key) != nil && len(c.vault.MissingKeys()) == 0
	})
	first.kill()
	if got, err := late.wired().vault.Open(t.Context(), "default", "test", sealed); err != nil || string(got) != "value" {
		t.Errorf("got %q, %v", got, err)
	}
	if _, err := os.Stat(rotation.KeyFile); err != nil {
		t.Errorf("the file to back up: %v", err)
	}
}

//go:build e2e

package e2e

import (
	"os"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EDevEngineAway: a fleet that is restarted while its Docker engine is away takes up
// its containers once the engine is back.
func TestE2EDevEngineAway(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	socket := "/var/run/docker.sock"
	if path, ok := strings.CutPrefix(os.Getenv("DOCKER_HOST"), "unix://"); ok {
		socket = path
	}
	var engine string
	come := func() {
		if err := os.Symlink(socket, engine); err != nil {
			t.Fatal(err)
		}
	}
	f := startFleet(t, func(f *fleet) {
		engine = f.path("engine.sock")
		f.env = append(f.env, "DOCKER_HOST=unix://"+engine)
		come()
	})
	r := f.submit("timeout: 5m\nsteps:\n- { id: a, image: '" + busybox + "', pull: never, run: sleep 1000 }\n")
	f.awaitStep(r.ID, "a", "running")
	f.terminate()
	if err := os.Remove(engine); err != nil {
		t.Fatal(err)
	}
	f.start()
	f.must("runs", "cancel", r.ID)
	come()
	f.wait(r.ID).ends(t, 3, "a=canceled(canceled_user)")
}

//go:build e2e

package e2e

import (
	"os"
	"strings"
	"testing"
)

// TestE2EEphemeralAgents: an agent ends after its steps, once it is idle, and when its
// host is about to be taken away; always with 0, and no step is lost on the way.
func TestE2EEphemeralAgents(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	f.kit(f.path("h1"))
	three := f.submit(`{ timeout: 5m, defaults: { executor: process, tags: { host: h1 } }, steps: [
  { id: a, needs: [], run: "true" }, { id: b, needs: [], run: "true" }, { id: c, needs: [], run: "true" } ] }`)
	h := f.host("h1", f.path("h1"), false, "SLIPWAY_MAX_STEPS=2", "SLIPWAY_EXIT_WHEN_IDLE=3s")
	if code := h.over(); code != 0 {
		t.Errorf("after its steps it ends with %d", code)
	}
	h.says("it has run its 2 steps")
	if got := f.show(three.ID).states(); strings.Count(got, "passed") != 2 {
		t.Errorf("after two steps: %s", got)
	}
	h.start(false)
	f.wait(three.ID).ends(t, 0, "a=passed b=passed c=passed")
	if code := h.over(); code != 0 {
		t.Errorf("when it is idle it ends with %d", code)
	}
	h.says("nothing has run for 3s")

	f.kit(f.path("h2"))
	goes := f.path("goes")
	spot := f.host("h2", f.path("h2"), true, "SLIPWAY_NOTICE_FILE="+goes)
	last := f.submit(on("h2", "until test -e "+f.path("go")+"; do sleep 0.1; done"))
	f.awaitStep(last.ID, "s", "running")
	if err := os.WriteFile(goes, []byte("the host is sold"), 0o644); err != nil {
		t.Fatal(err)
	}
	f.eventually("the agent refuses new steps", func() bool {
		a := f.named("h2")
		return a != nil && strings.Contains(a.Refuses, "the host is sold")
	})
	if err := os.WriteFile(f.path("go"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	f.wait(last.ID).ends(t, 0, "s=passed")
	if code := spot.over(); code != 0 {
		t.Errorf("before its host goes it ends with %d", code)
	}
	for _, name := range []string{"h1", "h2"} {
		if f.named(name) != nil {
			t.Errorf("%s, which has ended for good, is still listed", name)
		}
	}
}

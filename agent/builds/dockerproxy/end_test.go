package dockerproxy

import (
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// End removes the step's containers, including those that ignore SIGTERM, have a restart policy or never started. It
// leaves other containers alone.
func TestEnd(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b, other := live(t), live(t)
	b.docker("run", "-d", "--restart", "always", testImage, "sh", "-c", "trap '' TERM; while :; do sleep 1; done")
	b.docker("create", testImage)
	stays := other.docker("run", "-d", testImage, "sleep", "600")
	began := time.Now()
	if err := b.Proxy.End(t.Context(), time.Second); err != nil {
		t.Fatal(err)
	}
	if took := time.Since(began); took < time.Second {
		t.Errorf("it took %s, less than the grace", took)
	}
	if out, err := exec.Command("docker", "ps", "-aq", "--filter", "label=io.slipway.attempt="+b.Attempt).CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("left: %s, %v", out, err)
	}
	if out, err := b.command("docker", "create", testImage).CombinedOutput(); err == nil || !strings.Contains(string(out), "the step is stopping") {
		t.Errorf("a request afterwards: %v, %s", err, out)
	}
	if got := other.docker("inspect", "-f", "{{.State.Running}}", stays); got != "true" {
		t.Errorf("another step's runs: %s", got)
	}
}

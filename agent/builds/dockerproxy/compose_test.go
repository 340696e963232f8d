package dockerproxy

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

const composeFile = `
version: "2.4"
services:
  store:
    stop_grace_period: 1s
    image: ` + testImage + `
    command: sh -c 'echo stored >/data/file && sleep 600'
    volumes: ["data:/data", "/nameless"]
    healthcheck: { test: ["CMD", "test", "-s", "/data/file"], interval: 200ms, retries: 100 }
  reader:
    image: ` + testImage + `
    command: sh -c 'cat /data/file; ping -c 1 -W 20 store >/dev/null && echo reached'
    volumes: ["data:/data:ro", "/var/run/docker.sock:/var/run/docker.sock"]
    depends_on: { store: { condition: service_healthy } }
volumes: { data: {} }
`

// TestCompose: the Python client, which has an HTTP stack of its own.
func TestCompose(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	compose := needs.Program(t, "docker-compose")
	b := live(t)
	file := filepath.Join(t.TempDir(), "docker-compose.yml")
	if err := os.WriteFile(file, []byte(composeFile), 0o600); err != nil {
		t.Fatal(err)
	}
	project := "dp" + id.New()
	run := func(args ...string) string {
		return b.output(b.command(compose, append([]string{"-f", file, "-p", project}, args...)...))
	}
	if out := run("up", "-t", "1", "--exit-code-from", "reader", "--abort-on-container-exit"); !strings.Contains(out, "stored") || !strings.Contains(out, "reached") {
		t.Errorf("up says %s", out)
	}
	run("up", "-d", "store")
	if got := run("exec", "-T", "store", "cat", "/data/file"); got != "stored" {
		t.Errorf("exec says %q", got)
	}
	if got := run("run", "--rm", "-T", "--no-deps", "reader", "echo", "once"); !strings.HasSuffix(got, "once") {
		t.Errorf("run says %q", got)
	}
	if got := b.attempt("network", project+"_default"); got != b.Attempt {
		t.Errorf("network has label %q", got)
	}
	if got := b.attempt("volume", project+"_data"); got != b.Attempt {
		t.Errorf("volume has label %q", got)
	}
	run("down", "-t", "1") // leaves volumes; the anonymous one of store, too
	filter := "label=io.slipway.attempt=" + b.Attempt
	if left := strings.Fields(b.docker("volume", "ls", "-q", "--filter", filter)); len(left) < 2 {
		t.Errorf("labelled volumes after down: %v, want the named and the nameless one", left)
	}
	if left := b.docker("ps", "-aq", "--filter", filter); left != "" {
		t.Errorf("down leaves containers %s", left)
	}
}

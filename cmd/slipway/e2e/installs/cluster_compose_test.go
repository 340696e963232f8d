//go:build e2e

// Package installs sets Slipway up as its operators do, by what is in deploy/, and
// runs a workflow on what has come up.
package installs

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

const patience = 3 * time.Minute

// scriptTimeout lets a script compile and compress the binary beside other tests.
const scriptTimeout = 10 * time.Minute

// root is the top of the repository.
func root(t testing.TB) string {
	t.Helper()
	dir, err := filepath.Abs("../../../..")
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// sh runs a script at the top of the repository and returns what it prints.
func sh(t testing.TB, script string, env ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), scriptTimeout)
	defer cancel()
	var out, errs bytes.Buffer
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr = root(t), append(os.Environ(), env...), &out, &errs
	// What it leaves in the background must not hold the test.
	cmd.WaitDelay = time.Second
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %q\n%s\n%s", err, errs.String()[max(errs.Len()-2000, 0):], script, out.String())
	}
	return out.String()
}

// TestE2ECompose brings the fleet of the compose file up from an image that is built
// on the spot, and runs a step on it.
func TestE2ECompose(t *testing.T) {
	needs.Root(t)
	needs.Program(t, "docker-compose")
	runtimetest.NeedImage(t)
	// The default subnet is in Docker's address pools, from which concurrent tests get their networks.
	env := []string{"SLIPWAY_IMAGE=slipway-test/compose:latest", "COMPOSE_PROJECT_NAME=slipway-e2e", "SLIPWAY_NET=10.214.70"}
	begin := time.Now()
	// bin/slipway is there (make e2e), and others run it: it must not be built anew.
	sh(t, `DEMO_IMAGE_GO=no deploy/demo-image.sh slipway-demo/base:latest
		make -o build image IMAGE=$SLIPWAY_IMAGE BASE=slipway-demo/base:latest`, env...)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(sh(t, "docker-compose -f deploy/compose.yaml logs --tail 30 2>&1", env...))
		}
		left := sh(t, `docker-compose -f deploy/compose.yaml down --volumes --timeout 10
			grep -ohE '"NodeID": *"[^"]+' /var/lib/slipway-compose/agent-*/kit.json | cut -d'"' -f4 | while read -r agent; do
				docker ps -a --filter "label=io.slipway.agent=$agent" --format '{{.Names}} of agent {{.Label "io.slipway.agent"}}'
			done
			rm -rf /var/lib/slipway-compose /run/slipway-compose
			docker image rm -f "$SLIPWAY_IMAGE" >/dev/null`, env...)
		if left != "" {
			t.Errorf("containers stay:\n%s", left)
		}
	})
	built := time.Now()
	sh(t, "docker-compose -f deploy/compose.yaml up -d", env...)
	workflow := filepath.Join(t.TempDir(), "hello.yaml")
	if err := os.WriteFile(workflow, []byte("steps:\n- { image: "+runtimetest.Image+", run: echo hello from a step, timeout: 1m }\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	said := sh(t, `. deploy/compose.env
		until [ "$(bin/slipway agent ls -o name | wc -l)" = 2 ]; do sleep 0.3; done
		bin/slipway cluster status
		bin=$PWD/bin; cd `+filepath.Dir(workflow)+` # outside of git: there is nothing to check out
		$bin/slipway run -f hello.yaml --follow`, env...)
	for _, want := range []string{"members   3, of which 3 vote", "hello from a step", "passed"} {
		if !strings.Contains(said, want) {
			t.Errorf("lacks %q:\n%s", want, said)
		}
	}
	t.Logf("image built in %s; three coordinators, two agents, and a step that has passed after %s", built.Sub(begin).Round(time.Second), time.Since(built).Round(time.Second))
}

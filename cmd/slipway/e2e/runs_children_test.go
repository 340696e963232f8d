//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// made counts what carries the label of an attempt: containers, networks, volumes.
func made(t *testing.T, attempt string) int {
	t.Helper()
	n := 0
	for _, what := range []string{"container ls -a", "network ls", "volume ls"} {
		n += len(strings.Fields(docker(t, strings.Fields(what+" -q --filter label=io.slipway.attempt="+attempt)...)))
	}
	return n
}

// TestE2ECancelChildren cancels a step that hears no signal and has started
// containers through its socket: it is over on time, and nothing of them remains,
// also where the fleet is killed in the middle of it.
//
//test:suite e2e chaos
func TestE2ECancelChildren(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	needTools(t)
	f := startFleet(t)
	children := 4
	if testkit.Full() {
		children = 10
	}
	container := fmt.Sprintf("image: %q, pull: never", toolsImage)
	for i := range rounds(2) {
		where, itself, killed := container, 1, i%4 > 1
		if i%2 == 1 {
			where, itself = "executor: process", 0
		}
		r := f.submit(fmt.Sprintf(`
timeout: 1h # only the cancellation can end the step
defaults: { %s }
steps:
  - id: brood
    checkout: false
    docker: host
    cancel: { grace: 1s }
    run: |
      trap '' TERM
      docker network create brood-$SLIPWAY_ATTEMPT_ID >/dev/null
      docker volume create brood-$SLIPWAY_ATTEMPT_ID >/dev/null
      for i in $(seq %d); do
        docker run -d --network brood-$SLIPWAY_ATTEMPT_ID -v brood-$SLIPWAY_ATTEMPT_ID:/v -v /anonymous %s sleep 3600 >/dev/null
      done
      echo "all are there"
      while :; do sleep 1; done
`, where, children, busybox))
		f.awaitLog(r.ID+"/brood", "all are there")
		attempt := f.show(r.ID).step(t, "brood").last(t).ID
		// The children, a network, a named volume and one without a name for each child.
		if n, want := made(t, attempt), itself+2+2*children; n != want {
			t.Fatalf("%d things carry the attempt's label, want %d", n, want)
		}
		begin := time.Now()
		f.must("runs", "cancel", r.ID)
		if killed {
			f.kill()
			f.restart()
		}
		r = f.wait(r.ID)
		over := time.Since(begin)
		f.eventually("nothing of it remains", func() bool { return made(t, attempt) == 0 })
		gone := time.Since(begin)
		t.Logf("%s, killed %t: over %s after the cancel, and nothing remains after %s; the grace is 1 s", where, killed,
			over.Round(time.Millisecond), gone.Round(time.Millisecond))
		if s := r.step(t, "brood"); r.State != "canceled" || s.last(t).State != "canceled" {
			t.Errorf("run %s, step %s, attempt %+v", r.State, s.State, s.last(t))
		}
		// The periodic sweep would remove the containers too, but up to a minute later.
		swept := regexp.MustCompile("removing the resources of an unknown attempt.*" + attempt)
		if !killed && swept.MatchString(f.devLog()) {
			t.Errorf("a sweep removed the containers of attempt %s, want the cancellation to remove them", attempt)
		}
	}
	f.nothingLeft()
}

// TestE2ESandboxes: steps get networks that are made ahead, each its own; with
// `network: none` they have none, and no credentials for what they could not
// reach. A fleet that ends takes the idle ones along.
func TestE2ESandboxes(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	f.eventually("sandboxes are there", func() bool { return len(f.containers("label=io.slipway.sandbox", "status=running")) >= 2 })
	r := f.passes(fmt.Sprintf(`
timeout: 3m
checkout: false
defaults: { image: %q, pull: never }
steps:
  - { id: one, needs: [], run: 'hostname; set +o pipefail; wget -q -O- "$AWS_ENDPOINT_URL_S3/" 2>&1 | grep 403 >/dev/null; wget -q -O- http://host.docker.internal:1 2>&1 | grep -v bad' }
  - { id: two, needs: [], run: "hostname" }
  - { id: none, needs: [], network: none, run: 'ls /sys/class/net; echo "s3=$AWS_ACCESS_KEY_ID"; test -S /.slipway/api.sock; echo SUCCESS > "$SLIPWAY_REPORT_DIR/complete"' }
`, busybox))
	one, _, _ := strings.Cut(f.rawLog(r.ID+"/one"), "\n")
	if two := strings.TrimSpace(f.rawLog(r.ID + "/two")); one == two || len(one) != 12 {
		t.Errorf("host names %q and %q", one, two)
	}
	if log := f.rawLog(r.ID + "/none"); log != "lo\ns3=\n" {
		t.Errorf("without a network: %q", log)
	}
	f.nothingLeft()
	if code := f.stop(); code != 130 {
		t.Errorf("exit code %d\n%s", code, f.devLog())
	}
	if left := f.containers(); len(left) > 0 {
		t.Errorf("containers remain: %v", left)
	}
	if left := docker(t, "network", "ls", "-q", "--filter", "label=io.slipway.cluster="+f.cluster); left != "" {
		t.Errorf("networks remain: %s", left)
	}
}

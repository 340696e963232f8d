//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// buildBase is pushed by testBuildStep, because a private engine has none of the host's images.
const buildBase = ci.RegistryHost + "/default/base:1"

// startBuild commits a Dockerfile and the steps of a workflow, and starts a run.
func (f *fleet) startBuild(code *repo, dockerfile, steps string) *runJSON {
	f.t.Helper()
	code.commit(map[string]string{"Dockerfile": dockerfile, ".slipway/workflow.yaml": "timeout: 5m\nsteps:\n" + steps})
	var r runJSON
	res := f.in(code.dir, "run", "-o", "json")
	if res.code != 0 {
		f.t.Fatalf("%s", res)
	}
	res.decode(f.t, &r)
	return &r
}

//test:suite e2e core-docker20
func TestE2EBuildStep(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	t.Run("private engine", func(t *testing.T) {
		t.Parallel()
		needs.Root(t)
		testBuildStep(t, startFleet(t), true)
	})
	t.Run("host's engine", func(t *testing.T) {
		t.Parallel()
		testBuildStep(t, startFleet(t, withFlags("--no-private-engines")), false)
	})
}

func testBuildStep(t *testing.T, f *fleet, private bool) {
	t.Cleanup(func() { f.stop() }) // which stops the engines
	token := newCanary()
	f.feed(token, "secret", "set", "npm-token")
	code := f.newRepo(map[string]string{"README": ""})
	program, err := exec.Command("docker", "run", "--rm", "--network=none", busybox, "cat", "/bin/busybox").Output()
	if err != nil || os.WriteFile(filepath.Join(code.dir, "busybox"), program, 0o755) != nil {
		t.Fatal("cannot copy BusyBox:", err)
	}
	r := f.wait(f.startBuild(code, "FROM scratch\nCOPY busybox /bin/\nRUN [\"/bin/busybox\", \"--install\", \"/bin\"]\n",
		"- { id: base, build: { push: "+buildBase+" } }").ID)
	base := r.step(t, "base").Outputs["ref"]
	if !strings.HasPrefix(base, ci.RegistryHost+"/default/base@sha256:") {
		t.Fatalf("the base is %q\n%s", base, f.allLogs(r))
	}

	_, digest, _ := strings.Cut(base, "@")
	images, err := exec.Command("docker", "images", "--digests").Output()
	if err != nil || strings.Contains(string(images), digest) == private {
		t.Errorf("the build ran on the wrong engine: %v\n%s", err, images)
	}

	// The image runs as a step and as a step's service, and a second build has the same digest.
	r = f.wait(f.startBuild(code, "FROM "+buildBase+"\nARG SHA\nEXPOSE 80\n"+
		"RUN --mount=type=secret,id=npm-token cat /run/secrets/npm-token; echo; mkdir /www; echo $SHA > /www/index.html\n", `
- { id: image, build: &app { name: app, args: { SHA: "${{ run.sha }}" }, secrets: [npm-token] } }
- { id: again, build: *app }
- id: use
  image: ${{ steps.image.outputs.ref }}
  services: { web: { image: "${{ steps.image.outputs.ref }}", command: httpd -f -h /www, ready: { tcp: 80 } } }
  run: test "$(wget -qO- http://web)" = "$SLIPWAY_SHA"
- id: host
  executor: process
  docker: host
  run: |
    docker --config "$SLIPWAY_REGISTRY_CONFIG" pull "$SLIPWAY_REGISTRY/base:1"
    docker rmi "$SLIPWAY_REGISTRY/base:1"
    cat "$SLIPWAY_REGISTRY_CONFIG/config.json"; test -z "$DOCKER_CONFIG"
`).ID)
	if r.State != "passed" {
		t.Fatalf("the run %s\n%s", r.State, f.allLogs(r))
	}
	outputs := r.step(t, "image").Outputs
	if again := r.step(t, "again").Outputs; outputs["ports"] != "80" || outputs["bases"] != base || again["ref"] != outputs["ref"] {
		t.Errorf("the outputs are %v and %v", outputs, again)
	}
	for step, want := range map[string]string{"image": " ***\n", "again": "CACHED [2/2] RUN", "host": `"auth":"***`} {
		log := strings.ReplaceAll(f.rawLog(r.ID+"/"+step), "[stage-0 ", "[") // newer engines name the only stage
		if !strings.Contains(log, want) {
			t.Errorf("the log of %s lacks %q:\n%s", step, want, log)
		}
	}

	if private { // one engine is enough for these
		testBuildFailures(t, f, code, outputs["ref"])
		testBuildHighIDs(t, f, code)
		testBuildInterruptions(t, f, code)
		testBuildAfterGatewayCrash(t, f, code)
	}
	f.nowhere(token)
}

func testBuildFailures(t *testing.T, f *fleet, code *repo, image string) {
	f.must("tenant", "create", "other", "--grant", "host_access")
	s, log := f.runAs("other", "steps: [{ id: s, image: '"+image+"', retry: [], run: 'echo stolen' }]")
	if s.Reason != string(ci.ReasonImagePull) || !strings.Contains(s.Message, "denies access") {
		t.Errorf("another tenant's step: %+v\n%s", s, log)
	}

	r := f.wait(f.startBuild(code, "FROM "+buildBase+"\n\nRUN --mount=type=secret,id=npm-token cat /run/secrets/npm-token; exit 7\n",
		"- { id: fails, build: { secrets: [npm-token] } }\n- { id: absent, needs: [], build: web }").ID)
	for step, want := range map[string]string{
		"fails":  "Dockerfile:3: RUN --mount=type=secret,id=npm-token cat /run/secrets/npm-token; exit 7: exit code 7\n  ***",
		"absent": "cannot use the build context web: it does not exist in the workspace",
	} {
		if s := r.step(t, step); s.State != "failed" || s.Message != want || !strings.Contains(f.rawLog(r.ID+"/"+step), want) {
			t.Errorf("%+v, want the message %q\n%s", s, want, f.allLogs(r))
		}
	}
}

// One build outlives the agent, and the other is canceled.
func testBuildInterruptions(t *testing.T, f *fleet, code *repo) {
	marker := fmt.Sprint("sleep 1000", f.PID)
	slow := f.startBuild(code, "FROM "+buildBase+"\nRUN echo started $((1+1)); sleep 3\n", "- { id: s, build: . }")
	endless := f.startBuild(code, "FROM "+buildBase+"\nRUN echo started $((1+1)); "+marker+"\n", "- { id: s, build: . }")
	f.awaitLog(endless.ID+"/s", "started 2")
	f.awaitLog(slow.ID+"/s", "started 2")
	f.restart()
	f.must("runs", "cancel", endless.ID)
	if r := f.wait(slow.ID); r.State != "passed" || len(r.step(t, "s").Attempts) != 1 {
		t.Errorf("across a restart, the run %s\n%s", r.State, f.allLogs(r))
	}
	f.wait(endless.ID).ends(t, 3, "s=canceled(canceled_user)")
	f.eventually("the canceled command has ended", func() bool { return exec.Command("pgrep", "-fx", marker).Run() != nil })
}

// A crash of the gateway cuts the build's connection to the engine, which is not the build's failure.
func testBuildAfterGatewayCrash(t *testing.T, f *fleet, code *repo) {
	r := f.startBuild(code, "FROM "+buildBase+"\nRUN echo started $((1+2)); sleep 2000\n", "- { id: s, build: . }")
	f.awaitLog(r.ID+"/s", "started 3")
	gateways := f.gates()
	if len(gateways) != 1 {
		t.Fatalf("gateways %v, want one", gateways)
	}
	err := syscall.Kill(gateways[0], syscall.SIGKILL)
	if err != nil {
		t.Fatal(err)
	}
	f.eventually("the attempt has ended", func() bool {
		r = f.show(r.ID)
		return r.step(t, "s").Attempts[0].Reason != ""
	})
	reason := r.step(t, "s").Attempts[0].Reason
	if reason != string(ci.ReasonDockerRestarted) {
		t.Fatalf("the attempt ended with the reason %s\n%s", reason, f.allLogs(r))
	}
	f.eventually("the retry is building", func() bool {
		retried := len(f.show(r.ID).step(t, "s").Attempts) == 2
		return retried && strings.Contains(f.rawLog(r.ID+"/s"), "started 3")
	})
	f.must("runs", "cancel", r.ID)
	f.wait(r.ID).ends(t, 3, "s=canceled(canceled_user)")
}

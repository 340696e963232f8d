//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// imageFleet has hosts with an engine each.
type imageFleet struct {
	*fleet
	source  string // the engine with the test images
	engines map[string]string
}

// startImageFleet returns nil in the process that only starts the test again in its own network.
func startImageFleet(t *testing.T) *imageFleet {
	t.Helper()
	source := os.Getenv("DOCKER_HOST")
	needs.Image(t, dockerClients)
	if !inOwnNetwork(t) {
		return nil
	}
	f := &imageFleet{fleet: startFleet(t, noDocker()), source: source, engines: map[string]string{}}
	f.must("agent", "drain", strings.TrimSpace(f.must("agent", "ls", "-o", "name").stdout))
	f.addHost("one", os.Getenv("DOCKER_HOST"))
	return f
}

// addHost starts a new engine if engine is empty.
func (f *imageFleet) addHost(name, engine string) {
	t := f.t.(*testing.T)
	if engine == "" {
		engine = startEngine(t, busybox).host
	}
	f.engines[name] = engine
	out, err := exec.Command("sh", "-ec", `DOCKER_HOST=$1 docker save $3 | docker -H $2 load`, "sh", f.source, engine, dockerClients).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	f.kit(f.path(name))
	f.launch(&host{bin: f.bin, name: name, dir: f.path(name), executors: "docker", env: []string{"DOCKER_HOST=" + engine}}, true)
	t.Cleanup(func() { f.do("agent", "gc", name, "--kind", "engine", "--all", "--yes") })
}

// imageSteps has a pause between a build and its uses.
const imageSteps = `
timeout: 10m
defaults: { image: "` + dockerClients + `", pull: never, docker: MODE }
steps:
  - id: build
    tags: { host: FIRST }
    run: |
      docker load -qi /busybox.tar
      echo $SLIPWAY_RUN_ID >id
      printf 'FROM ` + busybox + `\nCOPY id /id\n' | docker20 build -q -t app -t scratch-name -t $SLIPWAY_REGISTRY/app:$SLIPWAY_RUN_ID -f - .
      docker rmi scratch-name
      docker --config ${SLIPWAY_REGISTRY_CONFIG:-$DOCKER_CONFIG} push -q $SLIPWAY_REGISTRY/app:$SLIPWAY_RUN_ID
  - { id: pause, block: Continue }
  - id: test
    tags: { host: one }
    run: |
      docker run --rm --network none app grep $SLIPWAY_RUN_ID /id
      if docker image inspect scratch-name; then exit 1; fi
      docker image inspect -f '{{index .RepoDigests 0}}' app | grep ^$SLIPWAY_REGISTRY/app@
      docker --config ${SLIPWAY_REGISTRY_CONFIG:-$DOCKER_CONFIG} push -q $SLIPWAY_REGISTRY/app:$SLIPWAY_RUN_ID
      if docker images | grep slipway-held; then exit 1; fi
  - { id: own, needs: [pause], tags: { host: one }, image: app, docker: none, run: grep $SLIPWAY_RUN_ID /id }
`

// TestE2EImagesOutlast checks a run's images after another run's clean-up, and after their host has left.
//
//test:long
func TestE2EImagesOutlast(t *testing.T) {
	f := startImageFleet(t)
	if f == nil {
		return
	}
	after := func(mode, first string, between func()) *runJSON {
		run := f.submit(strings.NewReplacer("MODE", mode, "FIRST", first).Replace(imageSteps))
		f.eventually("the run pauses", func() bool {
			r := f.show(run.ID)
			if r.Final {
				t.Fatal(f.allLogs(r))
			}
			return r.step(t, "pause").State == "blocked"
		})
		between()
		f.must("step", "approve", run.ID+"/pause")
		return f.wait(run.ID)
	}
	expect := func(name string, run *runJSON, text string) {
		t.Helper()
		log := f.allLogs(run)
		if run.State != "passed" || !strings.Contains(log, text) {
			t.Errorf("%s: the run has %s, and should say %q:\n%s", name, run.State, text, log)
		}
	}
	const cleanUp = `docker load -qi /busybox.tar; docker tag ` + busybox + ` app; docker tag app scratch-name
docker rmi -f app $(docker images -qf dangling=true); docker image prune -af`
	for _, mode := range []string{"host", "private"} {
		other := fmt.Sprintf("steps: [{ id: clean, timeout: 5m, image: %q, docker: %s, run: %q }]", dockerClients, mode, cleanUp)
		expect("a clean-up with "+mode, after(mode, "one", func() { f.passes(other) }), "from step build on one")
	}

	f.addHost("two", "")
	drained := after("private", "two", func() {
		f.must("agent", "drain", "two", "--wait")
		f.must("agent", "gc", "two", "--kind", "engine", "--all", "--yes")
	})
	expect("a drained host", drained, "fetched through the cluster's registry")
	listed := f.must("image", "ls").stdout
	if strings.Contains(listed, "transfers") {
		t.Errorf("the tenant's images include transfers:\n%s", listed)
	}
	f.must("agent", "resume", "two")

	lost := after("host", "two", func() { f.must("agent", "remove", "two", "--yes", "-m", "test") })
	log := f.currentLog(lost.ID, "test")
	if lost.step(t, "test").State != "failed" || !strings.Contains(log, "slipway runs retry "+lost.ID+" --from build") {
		t.Errorf("after the loss of the host:\n%s", f.allLogs(lost))
	}
}

// TestE2EBuildStepOnTheHostReadsItsRunsImage has another run take the name of the base first.
func TestE2EBuildStepOnTheHostReadsItsRunsImage(t *testing.T) {
	t.Parallel()
	needs.Image(t, dockerClients)
	f := startFleet(t, withFlags("--no-private-engines"))
	base := "base-" + id.New()
	t.Cleanup(func() { docker(t, "rmi", "-f", base) })
	code := f.newRepo(map[string]string{"Dockerfile": "FROM " + base + "\n", "base.Dockerfile": "FROM " + busybox + "\nCOPY id /id\n"})
	run := f.startIn(code, fmt.Sprintf(`
timeout: 5m
steps:
  - { id: base, image: %q, docker: host, run: echo $SLIPWAY_RUN_ID >id; docker20 build -t %s -f base.Dockerfile . }
  - { id: pause, block: Continue }
  - { id: image, build: . }
  - { id: test, image: "${{ steps.image.outputs.ref }}", run: grep $SLIPWAY_RUN_ID /id }
`, dockerClients, base))
	f.awaitStep(run, "pause", "blocked")
	docker(t, "tag", busybox, base)
	f.must("step", "approve", run+"/pause")
	f.awaitPass(run)
}

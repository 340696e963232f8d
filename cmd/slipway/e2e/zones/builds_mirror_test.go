//go:build e2e

package zones

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/random"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// originAddress is Debian's docker-registry. The fleet reaches it through hubRegistry, which can answer 429 instead.
const originAddress = "127.0.0.1:5001"

// mirrorFleet has three hosts in three zones, each of which pulls through its zone's coordinator.
type mirrorFleet struct {
	*buildFleet
	origin  *launch.Process
	limited atomic.Bool
	busybox v1.Image
}

//test:long
func TestE2EImageMirror(t *testing.T) {
	f := newMirrorFleet(t)
	digest := f.publish(t, "library/box:1", 9<<20)
	const pulls = "steps:\n- { id: pull, shards: 20, image: 'box:1', pull: always, checkout: false, network: none, run: 'true' }\n"

	t.Log("twenty pulls on three hosts")
	f.wantDigest(t, f.passes(t, pulls), "box@"+digest, 3)
	f.wantEachDownloadOnce(t, 5) // the index, the manifest, the configuration and two layers

	f.useAfterPrunes(t, digest)

	t.Log("the same on empty hosts, while the origin answers 429")
	f.limited.Store(true)
	f.emptyHosts(t)
	r := f.passes(t, pulls)
	f.wantDigest(t, r, "box@"+digest, 3)
	f.wantLog(t, r, "warning: image box:1 may be out of date: docker.io answered 429")
	f.useEverywhere(t, digest)
	f.wantEachDownloadOnce(t, 5)

	f.limited.Store(false)
	f.fallBack(t)
	f.reuseWithoutAgents(t)
}

// startMirrorOrigin starts the origin, and an engine in each zone.
func startMirrorOrigin(t *testing.T, name string, zones ...string) *mirrorFleet {
	t.Helper()
	server := needs.Cached(t, "docker-registry/usr/bin/docker-registry", ".ci/install/docker-registry")
	f := &mirrorFleet{buildFleet: &buildFleet{hostingFleet: startEnginesIn(t, name, localStepImage, zones...)}}
	f.project = f.home + "/git/project"
	f.serveDNS(t)
	f.serveGit(t)
	f.serveOrigin(t, server)
	run(t, "docker", "save", "-o", f.home+"/busybox.tar", localStepImage)
	var err error
	f.busybox, err = tarball.ImageFromPath(f.home+"/busybox.tar", nil)
	noError(t, err)
	return f
}

func newMirrorFleet(t *testing.T) *mirrorFleet {
	t.Helper()
	f := startMirrorOrigin(t, "mirror", "a", "b", "c")
	// Twenty pulls must cause neither an election nor a timeout of the mirror: both repeat the downloads.
	f.raftMultiplier = 5
	f.bin = failpointBinary(t)
	f.env = append(f.env, "SLIPWAY_TEST_FALLBACK_TIMEOUT=2m")
	f.foundCoordinators(t, "m", "membership: { stabilise: 1s, dead_after: 10m }\n")
	_, err := f.try("secret", "image", "mirror", "add", "docker.io", "--endpoint", "http://"+hubRegistry, "--username", "ci", "--password-file", "-")
	noError(t, err)
	f.must(t, "image", "mirror", "add", hubRegistry, "--endpoint", "http://"+hubRegistry)
	for _, h := range f.hosts {
		h.awaitEngine(t)
	}
	for engine, hosts := range map[string][]*serviceHost{"host": f.hosts[:2], "private": f.hosts[2:]} {
		part := &hostingFleet{world: f.world, hosts: hosts}
		part.startAgents(t, "--set", "slots=7", "--set", "warm_networks=0", "--set", "executors=docker,process",
			"--set", "tags=engine="+engine, "--set", fmt.Sprint("private_engines=", engine == "private"))
	}
	return f
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func (f *mirrorFleet) serveOrigin(t *testing.T, server string) {
	t.Helper()
	config := fmt.Sprintf("{version: 0.1, log: {level: error}, http: {addr: %q}, storage: {filesystem: {rootdirectory: %s/origin}}}", originAddress, f.home)
	noError(t, os.WriteFile(f.home+"/origin.yaml", []byte(config), 0o600))
	origin, err := launch.Start(exec.Command(server, "serve", f.home+"/origin.yaml"), f.home+"/origin.txt")
	noError(t, err)
	t.Cleanup(origin.Kill)
	f.origin = origin
	until(t, "the origin listens", func() bool {
		conn, err := net.Dial("tcp", originAddress)
		return err == nil && conn.Close() == nil
	})
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: originAddress})
	limiter := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f.limited.Load() {
			w.WriteHeader(http.StatusTooManyRequests)
			return
		}
		proxy.ServeHTTP(w, r)
	})
	l, err := net.Listen("tcp", hubRegistry)
	noError(t, err)
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("origin", func(ctx context.Context) { _ = lifecycle.Serve(ctx, &http.Server{Handler: limiter}, l, 0) })
	t.Cleanup(func() { _ = tasks.Stop() })
}

// publish pushes an index of busybox with a random layer, and returns its digest.
func (f *mirrorFleet) publish(t *testing.T, tag string, size int64) string {
	t.Helper()
	layer, err := random.Layer(size, types.DockerLayer)
	noError(t, err)
	return f.publishLayer(t, tag, layer)
}

func (f *mirrorFleet) publishLayer(t *testing.T, tag string, layer v1.Layer) string {
	t.Helper()
	image, err := mutate.AppendLayers(f.busybox, layer)
	noError(t, err)
	config, err := image.ConfigFile()
	noError(t, err)
	index := mutate.AppendManifests(mutate.IndexMediaType(empty.Index, types.DockerManifestList),
		mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: config.Platform()}})
	ref, err := name.NewTag(originAddress + "/" + tag)
	noError(t, err)
	noError(t, remote.WriteIndex(ref, index))
	digest, err := index.Digest()
	noError(t, err)
	return digest.String()
}

func (f *mirrorFleet) passes(t *testing.T, yaml string) *client.Run {
	t.Helper()
	r := f.final(t, f.submitChange(t, yaml))
	if r.GetState() != "passed" {
		logs, _ := f.try("", "logs", r.GetId())
		t.Fatalf("%v\n%s", r, logs)
	}
	return r
}

func (f *mirrorFleet) wantDigest(t *testing.T, r *client.Run, digest string, hosts int) {
	t.Helper()
	agents := map[string]bool{}
	for _, s := range r.GetSteps() {
		for _, a := range s.GetAttempts() {
			agents[a.GetAgent()] = true
			if a.GetImageDigest() != digest {
				t.Errorf("step %s has recorded %q, want %s", s.GetId(), a.GetImageDigest(), digest)
			}
		}
	}
	if len(agents) != hosts {
		t.Errorf("the steps ran on %v, want %d hosts", agents, hosts)
	}
}

func (f *mirrorFleet) wantLog(t *testing.T, r *client.Run, text string) {
	t.Helper()
	logs := f.must(t, "logs", r.GetId())
	if !strings.Contains(logs, text) || strings.Contains(logs, "slipway.mirror") {
		t.Errorf("the log lacks %q, or has the mirror's name:\n%s", text, logs)
	}
}

// wantEachDownloadOnce reads the origin's access log.
func (f *mirrorFleet) wantEachDownloadOnce(t *testing.T, objects int) {
	t.Helper()
	downloads := regexp.MustCompile(`"GET /v2/\S+/(blobs|manifests)/\S+`).FindAllString(string(f.origin.Stdout()), -1)
	if len(downloads) != objects {
		t.Errorf("want %d downloads:\n%s", objects, strings.Join(downloads, "\n"))
	}
}

func (f *mirrorFleet) emptyHosts(t *testing.T) {
	t.Helper()
	for _, h := range f.hosts {
		until(t, "the host has no mirrored image", func() bool {
			_, _ = h.docker("image", "prune", "--all", "--force") // a step's container may still exist
			images, err := h.docker("images", "--digests")
			return err == nil && !regexp.MustCompile(`\bbox\b`).MatchString(images)
		})
	}
}

// pruneBesideContainers leaves the tag box:1 without its digest, on the hosts that have it.
func (f *mirrorFleet) pruneBesideContainers(t *testing.T) {
	t.Helper()
	for _, h := range f.hosts {
		container, err := h.docker("create", "--pull", "never", "box:1", "true")
		if err == nil {
			run(t, "docker", "-H", h.socket(), "image", "prune", "--all", "--force")
			run(t, "docker", "-H", h.socket(), "rm", container)
		}
	}
}

// useAfterPrunes needs confirmed tags, because no others stay on a host.
func (f *mirrorFleet) useAfterPrunes(t *testing.T, digest string) {
	t.Helper()
	t.Log("a step and a build on hosts that have lost the mirror's name")
	f.pruneBesideContainers(t)
	f.wantDigest(t, f.passes(t, `steps: [{ id: pruned, image: "box:1", run: "true" }]`), "box@"+digest, 1)
	f.pruneBesideContainers(t)
	f.buildFrom(t, "host", digest)
}

// buildFrom builds on an engine, and checks the digest of the base.
func (f *mirrorFleet) buildFrom(t *testing.T, engine, digest string) *client.Run {
	t.Helper()
	noError(t, os.WriteFile(f.project+"/Dockerfile", []byte("FROM box:1\nCOPY --from=box:1 /bin/busybox /copy\n"), 0o644))
	r := f.passes(t, "steps: [{ id: image, build: ., tags: { engine: "+engine+" } }]")
	bases := r.GetSteps()[0].GetOutputs()["bases"]
	if bases != "docker.io/library/box@"+digest {
		t.Errorf("the build has recorded the bases %q", bases)
	}
	return r
}

// useEverywhere needs the mirror for everything but a step's tag.
func (f *mirrorFleet) useEverywhere(t *testing.T, digest string) {
	t.Helper()
	t.Log("a pinned image, and a step's service")
	r := f.passes(t, fmt.Sprintf(`steps:
- { id: pinned, image: "box@%s", run: "true", services: { web: { image: "box:1", command: [httpd, -f] } } }`, digest))
	f.wantDigest(t, r, "box@"+digest, 1)

	for _, engine := range []string{"host", "private"} {
		t.Log("a build's base on the engine", engine)
		f.wantLog(t, f.buildFrom(t, engine, digest), "may be out of date")
	}

	t.Log("a script on a private engine")
	r = f.passes(t, `steps:
- id: script
  executor: process
  docker: private
  run: |
    docker image prune --all --force >/dev/null
    docker pull box:1`)
	f.wantLog(t, r, "Digest: "+digest)

	t.Log("a hosted service")
	f.emptyHosts(t)
	f.must(t, "env", "create", "beta", "--tier", "development")
	const service = "service: web\ndeploy: { port: 80, command: [httpd, -f], stop: { grace: 1s } }\n"
	_, err := f.try(service, "deploy", "beta", "-f", "-", "--wait", "--image", "box:1")
	if err == nil {
		t.Error("a deployment has used a tag that the origin did not confirm")
	}
	_, err = f.try(service, "deploy", "beta", "-f", "-", "--wait", "--image", "box@"+digest)
	noError(t, err)
}

func (f *mirrorFleet) fallBack(t *testing.T) {
	t.Helper()
	t.Log("a layer that the mirror cannot hold")
	digest := f.publish(t, "large:1", 3<<20)
	f.must(t, "image", "mirror", "set", "--max-size", "2Mi")
	r := f.passes(t, `steps: [{ id: large, image: "`+hubRegistry+`/large:1", run: "true" }]`)
	f.wantDigest(t, r, hubRegistry+"/large@"+digest, 1)
	f.wantLog(t, r, "from the cluster's mirror; trying "+hubRegistry)
	shown := f.must(t, "image", "mirror", "set", "--max-size", "1Gi")
	if !strings.Contains(shown, "do not fit") {
		t.Errorf("the status lacks the cause:\n%s", shown)
	}
}

func (f *mirrorFleet) reuseWithoutAgents(t *testing.T) {
	t.Helper()
	t.Log("reused results without an agent")
	f.publish(t, "tool:1", 100)
	const yaml = `steps: [{ id: test, image: "` + hubRegistry + `/tool:1", skip_if_passed: true, sources: [Dockerfile], run: "true" }]`
	f.passes(t, yaml)
	for _, h := range f.hosts {
		f.must(t, "agent", "remove", h.host.name, "--yes")
	}
	f.passes(t, yaml)
	f.publish(t, "tool:1", 100)
	f.step(t, f.submitChange(t, yaml), "test", "waits for an agent after its tag has moved", func(s *client.Step) bool { return s.GetState() == "queued" })
}

//go:build e2e

package e2e

import (
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/slipway-ci/slipway/shared/base/id"
)

// taggedOrigin is a registry whose tag acme/tools:stable moves without the hosts' knowledge.
type taggedOrigin struct {
	t       *testing.T
	address string
	inner   http.Handler

	mu        sync.Mutex
	down      bool
	manifests []string // the requests for them, as METHOD VERSION
}

func startTaggedOrigin(t *testing.T) *taggedOrigin {
	o := &taggedOrigin{t: t, inner: registry.New(registry.Logger(log.New(io.Discard, "", 0)))}
	server := httptest.NewServer(o)
	t.Cleanup(server.Close)
	o.address = server.Listener.Addr().String()
	return o
}

func (o *taggedOrigin) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	_, version, isManifest := strings.Cut(r.URL.Path, "/manifests/")
	if isManifest {
		o.manifests = append(o.manifests, r.Method+" "+version)
	}
	down := o.down
	o.mu.Unlock()
	if down {
		http.Error(w, "down", http.StatusServiceUnavailable)
		return
	}
	o.inner.ServeHTTP(w, r)
}

// requests returns the requests for manifests since its last call.
func (o *taggedOrigin) requests() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	all := o.manifests
	o.manifests = nil
	return all
}

// build gives the suite's engine an image with the file /version.
func (o *taggedOrigin) build(name, version, then string) {
	o.t.Helper()
	script := `printf 'FROM %s\nRUN echo %s >/version && echo %s >/unique\n' $1 $3 $4 | docker build -q --network none -t $2 -; ` + then
	out, err := exec.Command("sh", "-ec", script, "sh", busybox, o.address+"/"+name, version, id.New()).CombinedOutput()
	if err != nil {
		o.t.Fatalf("%v\n%s", err, out)
	}
}

func (o *taggedOrigin) publish(version string) {
	o.t.Helper()
	o.build("acme/tools:"+version, version, "docker push -q $2; docker rmi $2")
	get := httptest.NewRecorder()
	o.inner.ServeHTTP(get, httptest.NewRequest(http.MethodGet, "/v2/acme/tools/manifests/"+version, nil))
	put := httptest.NewRequest(http.MethodPut, "/v2/acme/tools/manifests/stable", get.Body)
	put.Header.Set("Content-Type", get.Header().Get("Content-Type"))
	o.inner.ServeHTTP(httptest.NewRecorder(), put)
	o.requests()
}

const tagSteps = `
timeout: 10m
steps:
  - { id: here, needs: [], tags: { host: one }, image: "TAG", run: echo version=$(cat /version) }
  - { id: there, needs: [], tags: { host: two }, image: "TAG", shards: 2, run: echo version=$(cat /version) }
  - { id: pause, needs: [here, there], block: Continue }
  - id: later
    tags: { host: two }
    image: "TAG"
    services: { db: { image: "TAG", command: [sh, -c, "mkdir /w; cp /version /w; exec httpd -f -p 80 -h /w"], ready: { tcp: 80 } } }
    run: echo version=$(cat /version); echo version=$(wget -qO- http://db/version)
`

// TestE2ETagsAreResolvedOnce moves a tag between and during runs on two hosts, and counts the registry's requests.
//
//test:long
func TestE2ETagsAreResolvedOnce(t *testing.T) {
	f := startImageFleet(t)
	if f == nil {
		return
	}
	f.addHost("two", "")
	origin := startTaggedOrigin(t)
	tag := origin.address + "/acme/tools:stable"
	expect := func(name, version string, during func()) (log string, requests []string) {
		t.Helper()
		run := f.submit(strings.ReplaceAll(tagSteps, "TAG", tag))
		f.eventually("the run pauses", func() bool {
			r := f.show(run.ID)
			if r.Final {
				t.Fatal(f.allLogs(r))
			}
			return r.step(t, "pause").State == "blocked"
		})
		requests = origin.requests()
		during()
		f.must("step", "approve", run.ID+"/pause")
		run = f.wait(run.ID)
		log = f.allLogs(run)
		if run.State != "passed" || strings.Count(log, "version="+version) != 5 {
			t.Fatalf("%s: the run has %s, and all of its containers should have the version %s:\n%s", name, run.State, version, log)
		}
		return log, append(requests, origin.requests()...)
	}
	oneHead := []string{"HEAD stable"}

	origin.publish("first")
	_, requests := expect("new hosts", "first", func() {})
	byTag := slices.DeleteFunc(requests, func(r string) bool { return strings.Contains(r, "sha256") })
	if !slices.Equal(byTag, oneHead) {
		t.Errorf("new hosts asked for the tag with %q", byTag)
	}
	_, requests = expect("a tag that moves during the run", "first", func() { origin.publish("second") })
	if !slices.Equal(requests, oneHead) {
		t.Errorf("hosts that have the image sent %q", requests)
	}
	expect("a tag that has moved", "second", func() {})

	// A private engine reaches a registry on the host's loopback only through the mirror.
	f.must("image", "mirror", "add", origin.address, "--endpoint", "http://"+origin.address)
	code := f.newRepo(nil)
	build := f.wait(f.startLocalBuild(code, "FROM "+tag+"\nRUN grep second /version\n",
		`  - { id: test, tags: { host: one }, image: "`+tag+`", run: "true" }`+"\n  - { id: app, tags: { host: one }, build: . }\n").ID)
	byTag = slices.DeleteFunc(origin.requests(), func(r string) bool { return strings.Contains(r, "sha256") })
	if build.State != "passed" || !slices.Equal(byTag, oneHead) {
		t.Errorf("a step and a build with the same base asked for the tag with %q:\n%s", byTag, f.allLogs(build))
	}
	f.must("image", "mirror", "rm", origin.address)

	origin.build("acme/tools:own", "own", "")
	origin.publish("third")
	f.passes(`timeout: 5m
steps:
  - { id: own, tags: { host: one }, image: "` + origin.address + `/acme/tools:own", run: grep own /version }
  - { id: never, tags: { host: one }, image: "` + tag + `", pull: never, run: grep second /version }`)
	requests = origin.requests()
	if len(requests) > 0 {
		t.Errorf("the operator's image and `pull: never` caused %q", requests)
	}

	origin.mu.Lock()
	origin.down = true
	origin.mu.Unlock()
	log, _ := expect("an outage", "second", func() {})
	if strings.Count(log, "using its last known digest") < 4 {
		t.Errorf("each step should warn of the outage:\n%s", log)
	}
}

// TestE2ETagThatTheOperatorHasPulled covers the containerd store, whose API does not tell a pull from a build before Docker 29.
func TestE2ETagThatTheOperatorHasPulled(t *testing.T) {
	f := startImageFleet(t)
	if f == nil {
		return
	}
	origin := startTaggedOrigin(t)
	tag := origin.address + "/acme/tools:stable"
	origin.publish("first")
	out, err := exec.Command("docker", "pull", tag).CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	origin.publish("second")
	f.passes(`steps: [{ id: test, timeout: 5m, image: "` + tag + `", run: grep second /version }]`)
}

// TestE2ETagOfAJobsContainer runs two jobs on one private engine, which reaches the registry as the origin of Docker Hub's mirror.
func TestE2ETagOfAJobsContainer(t *testing.T) {
	t.Parallel()
	f := startActionsFleet(t)
	origin := startTaggedOrigin(t)
	f.must("image", "mirror", "add", "docker.io", "--endpoint", "http://"+origin.address)
	for _, version := range []string{"first", "second"} {
		origin.publish(version)
		f.passes(actionsWorkflow(`
  test:
    runs-on: ubuntu-latest
    container: acme/tools:stable
    steps: [{ shell: sh, run: grep ` + version + ` /version }]
`))
	}
}

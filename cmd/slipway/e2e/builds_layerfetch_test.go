//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/imagemodel"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2ENewEngineFetchesLayersDuringCheckout holds a checkout until the engine has asked for the cached layer of a stage.
// The build must then use that layer without downloading it again.
//
//test:long
func TestE2ENewEngineFetchesLayersDuringCheckout(t *testing.T) {
	const layerSize = 16 << 20
	hosts := []imagemodel.Host{{Name: "containerd", Containerd: true}, {Name: "classic"}}
	f := startStoreFleet(t, hosts, 1)
	if f == nil {
		return
	}
	code := f.newRepo(map[string]string{"busybox": staticBusybox(t), "Dockerfile": fmt.Sprintf(`FROM scratch AS build
COPY busybox /
RUN ["/busybox", "sh", "-c", "/busybox head -c %d /dev/urandom >/dependencies"]
COPY . /src
RUN ["/busybox", "sh", "-c", "/busybox mkdir /stamps; cd /stamps; /busybox md5sum </dependencies >sum; /busybox cp /src/version ."]
FROM scratch
COPY --from=build /stamps /stamps
`, layerSize)})
	var checkouts sync.RWMutex
	git := &cgi.Handler{Path: needs.Program(t, "git"), Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + code.dir, "GIT_HTTP_EXPORT_ALL=1"}}
	forge := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		checkouts.RLock()
		defer checkouts.RUnlock()
		git.ServeHTTP(w, r)
	}))
	t.Cleanup(forge.Close)
	// Each host has its own image, because the versions of BuildKit have different cache keys.
	start := func(host, version string) string {
		const steps = "steps: [{ id: app, timeout: 5m, tags: { host: %s }, build: { name: %[1]s, push: [registry.slipway.internal/default/out:1] } }]"
		workflow := f.write("workflow.yaml", fmt.Sprintf(steps, host))
		var run runJSON
		f.must("run", "-f", workflow, "--repo", forge.URL+"/.git", "--sha", code.commit(map[string]string{"version": version}), "-o", "json").decode(t, &run)
		return run.ID
	}
	finish := func(id string) (files imagemodel.Files, log string) {
		f.awaitPass(id)
		image, _, err := f.readStamps("out:1")
		if err != nil {
			t.Fatal(err)
		}
		return image[imagemodel.Native], f.currentLog(id, "app")
	}
	for _, h := range hosts {
		first, _ := finish(start(h.Name, "first"))
		f.eventually("the engine is deleted", func() bool {
			f.must("agent", "gc", h.Name, "--kind", "engine", "--all", "--yes")
			engines, _ := filepath.Glob(f.path(h.Name + "/engines/*/lock"))
			return len(engines) == 0
		})
		f.storage.downloaded.Store(0)
		var id string
		func() {
			checkouts.Lock()
			defer checkouts.Unlock()
			id = start(h.Name, "second")
			f.eventually(h.Name+" asks for the layer", func() bool { return f.storage.downloaded.Load() >= layerSize })
		}()
		second, log := finish(id)
		downloaded := f.storage.downloaded.Load()
		if downloaded >= 2*layerSize || second["/stamps/sum"] != first["/stamps/sum"] || second["/stamps/version"] != "second" {
			t.Errorf("%s has downloaded %d bytes, and built %v after %v:\n%s", h.Name, downloaded, second, first, log)
		}

		// The layer must outlast the names under which it was fetched.
		f.storage.downloaded.Store(0)
		third, log := finish(start(h.Name, "third"))
		downloaded = f.storage.downloaded.Load()
		if downloaded >= layerSize || third["/stamps/sum"] != first["/stamps/sum"] || strings.Contains(log, "fetching the layer cache") {
			t.Errorf("the warm engine of %s has downloaded %d bytes, and built %v after %v:\n%s", h.Name, downloaded, third, first, log)
		}
	}
}

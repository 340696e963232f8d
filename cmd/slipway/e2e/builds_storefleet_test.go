//go:build e2e

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/imagemodel"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/s3dev/s3devtest"
)

// storeFleet has hosts whose engines have chosen image stores, and a registry whose storage can be slow or fail.
type storeFleet struct {
	*fleet
	engines map[string]string // the socket of each host's engine
	storage *layerFaults
}

// startStoreFleet returns nil in the process that only starts the test again in its own network.
func startStoreFleet(t *testing.T, hosts []imagemodel.Host, slots int) *storeFleet {
	t.Helper()
	needs.Image(t, dockerClients)
	if !inEmptyNetwork(t) {
		return nil
	}
	f := &storeFleet{engines: map[string]string{}, storage: &layerFaults{}}
	bucket := s3devtest.Start(t)
	bucket.Endpoint = f.storage.serve(t, bucket.Endpoint)
	f.fleet = startFleet(t, noDocker(), onStore(bucket), withEnv("AWS_EC2_METADATA_DISABLED=true"))
	f.must("agent", "drain", strings.TrimSpace(f.must("agent", "ls", "-o", "name").stdout))
	for _, h := range hosts {
		kind := launch.Docker20Engine
		if h.Containerd {
			kind = launch.ContainerdEngine
		}
		f.engines[h.Name] = startEngineOf(t, kind, dockerClients).host
		f.kitWithoutKeys(h.Name)
		env := append([]string{"DOCKER_HOST=" + f.engines[h.Name]}, f.env...)
		f.launch(&host{bin: f.bin, name: h.Name, dir: f.path(h.Name), executors: "docker", slots: slots, engine: kind, env: env}, true)
		t.Cleanup(func() { f.do("agent", "gc", h.Name, "--kind", "engine", "--all", "--yes") })
	}
	return f
}

// kitWithoutKeys joins a host to a fleet with onStore. Its coordinator withholds the bucket's keys, and a change would restart the agent.
func (f *fleet) kitWithoutKeys(name string) {
	kit := f.kit(f.path(name))
	kit.Store.AccessKey = ""
	kit.Store.SecretKey = ""
	err := kit.Save(filepath.Join(f.path(name), "kit.json"))
	if err != nil {
		f.t.Fatal(err)
	}
}

const (
	layerDelay    = time.Second / 2
	outageMessage = "the test has taken the storage down"
)

// layerFaults is a proxy of a bucket. It delays or refuses the requests for the content of the registry's blobs.
type layerFaults struct {
	slow      atomic.Bool
	downUntil atomic.Int64 // in Unix nanoseconds

	delayed, refused atomic.Int64
	downloaded       atomic.Int64 // in bytes
}

func (l *layerFaults) failFor(d time.Duration) { l.downUntil.Store(time.Now().Add(d).UnixNano()) }

func (l *layerFaults) isDown() bool { return time.Now().UnixNano() < l.downUntil.Load() }

func isLayer(r *http.Request) bool {
	return strings.Contains(r.URL.Path, "/images/") && strings.Contains(r.URL.Path, "/data/")
}

// serve returns the proxy's URL.
func (l *layerFaults) serve(t testing.TB, endpoint string) string {
	target, err := url.Parse(endpoint)
	if err != nil {
		t.Fatal(err)
	}
	proxy := &httputil.ReverseProxy{
		Transport: &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true},
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(target)
			r.Out.Host = r.In.Host // it is signed
		},
		ModifyResponse: func(res *http.Response) error {
			if res.Request.Method == http.MethodGet && isLayer(res.Request) {
				l.downloaded.Add(res.ContentLength)
			}
			return nil
		},
		ErrorHandler: func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if isLayer(r) && l.isDown() {
			l.refused.Add(1)
			w.WriteHeader(http.StatusServiceUnavailable)
			fmt.Fprintf(w, "<Error><Code>ServiceUnavailable</Code><Message>%s</Message></Error>", outageMessage)
			return
		}
		if isLayer(r) && l.slow.Load() {
			l.delayed.Add(1)
			<-time.After(layerDelay)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	return server.URL
}

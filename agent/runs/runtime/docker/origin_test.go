package docker_test

import (
	"context"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
)

// containerdStore is an engine with one image, which it describes as the containerd image store
// does: the ID is the manifest's digest, and the tag has a digest whatever its origin.
type containerdStore struct {
	api        string
	repository string
	source     string // the repository that it was pulled from, if any
	failure    string // the engine's message for every request to the registry, if any
	offline    atomic.Bool
	pulls      atomic.Int32
}

var manifestID = "sha256:" + strings.Repeat("5c", 32)

func (e *containerdStore) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	w.Header().Set("Api-Version", e.api)
	w.Header().Set("Content-Type", "application/json")
	answer := map[string]any{}
	pull := strings.HasSuffix(q.URL.Path, "/images/create")
	if pull {
		e.pulls.Add(1)
	}
	switch {
	case pull || strings.Contains(q.URL.Path, "/distribution/"):
		if e.failure != "" {
			w.WriteHeader(http.StatusInternalServerError)
			answer["message"] = e.failure
		} else if e.source == "" || e.offline.Load() {
			w.WriteHeader(http.StatusNotFound)
			answer["message"] = "manifest unknown"
		}
	case strings.Contains(q.URL.Path, "/images/"):
		answer["Id"], answer["RepoTags"] = manifestID, []string{e.repository + ":v1"}
		answer["RepoDigests"] = []string{e.repository + "@" + manifestID}
		if e.source != "" && strings.HasPrefix(q.URL.Path, "/v1.53/") {
			answer["Identity"] = map[string]any{"Pull": []any{map[string]string{"Repository": e.source}}}
		}
	}
	_ = json.NewEncoder(w).Encode(answer)
}

func (e *containerdStore) open(t *testing.T) func(restricted bool) (string, error) {
	t.Helper()
	engine := httptest.NewServer(e)
	r, err := docker.New(docker.Config{Cluster: "c", Agent: "a", Host: "tcp://" + engine.Listener.Addr().String()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = r.Close(context.WithoutCancel(t.Context())) // there is no network
		engine.Close()
	})
	return func(restricted bool) (string, error) {
		_, digest, release, err := r.ResolveImage(t.Context(), runtime.Spec{Image: e.repository + ":v1", Tenant: "shop", Restricted: restricted})
		if err == nil {
			release()
		}
		return digest, err
	}
}

func TestContainerdImageStore(t *testing.T) {
	t.Parallel()
	const hub = "docker.io/library/hello"
	for _, api := range []string{"1.52", "1.53"} {
		for name, c := range map[string]struct {
			repository, source, want string
			pulls                    int32
		}{
			"built":                    {"hello", "", manifestID, 0},
			"built, named for a host":  {"registry.test/hello", "", manifestID, 1},
			"pulled by the host's CLI": {"hello", hub, "hello@" + manifestID, 1},
		} {
			e := &containerdStore{api: api, repository: c.repository, source: c.source}
			resolve := e.open(t)
			if digest, err := resolve(false); err != nil || digest != c.want || e.pulls.Load() != c.pulls {
				t.Errorf("API %s, %s: digest %s after %d pulls: %v", api, name, digest, e.pulls.Load(), err)
			}
			e.offline.Store(true)
			if _, err := resolve(false); (err != nil) != (c.source != "") {
				t.Errorf("API %s, %s, without the registry: %v", api, name, err)
			}
		}
	}
}

// A restricted tenant may use a cached image only if the engine shows that no registry has supplied it.
func TestContainerdImageStoreAndRestrictedTenants(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		api, source string
		allowed     bool
	}{
		{"1.53", "", true},
		{"1.53", "docker.io/acme/private", false},
		{"1.52", "", false},
		{"1.52", "docker.io/acme/private", false},
	} {
		e := &containerdStore{api: c.api, repository: "acme/private", source: c.source}
		e.offline.Store(true)
		if _, err := e.open(t)(true); (err == nil) != c.allowed {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// Before API 1.53, only the registry can tell a local image from an old copy of its own.
func TestContainerdImageStoreAndFailingRegistry(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		failure string
		local   bool
	}{
		"rate limit":              {"toomanyrequests: You have reached your pull rate limit.", false},
		"rate limit without body": {"error parsing HTTP 429 response body: unexpected end of JSON input", false},
		"server error":            {"received unexpected HTTP status: 503 Service Unavailable", false},
		"no such repository":      {"errors:\ndenied: requested access to the resource is denied", true},
		"no network":              {`Get "https://registry.test/v2/": dial tcp: lookup registry.test: no such host`, true},
		"proxy without a route":   {`Get "https://registry.test/v2/": Service Unavailable`, true},
	} {
		for _, repository := range []string{"hello", "registry.test/hello"} {
			e := &containerdStore{api: "1.52", repository: repository, failure: c.failure}
			digest, err := e.open(t)(false)
			if c.local && digest != manifestID {
				t.Errorf("%s, %s: the local image was not used: %v", name, repository, err)
			}
			explained := err != nil && strings.Contains(err.Error(), "deploy the host's image as "+manifestID)
			if !c.local && !explained {
				t.Errorf("%s, %s: digest %q, error %v", name, repository, digest, err)
			}
		}
	}
}

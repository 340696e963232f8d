package docker_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
)

// oneImage is an engine that has a single image.
type oneImage struct {
	id   string
	tags []string
	gone atomic.Bool
}

func (e *oneImage) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	w.Header().Set("Api-Version", "1.41")
	w.Header().Set("Content-Type", "application/json")
	answer := any([]string{})
	switch i := map[string]any{"Id": e.id, "RepoTags": e.tags}; {
	case q.Method == http.MethodDelete:
		e.gone.Store(true)
	case strings.HasSuffix(q.URL.Path, "/images/json"):
		answer = []any{i}
	case strings.Contains(q.URL.Path, "/images/"):
		answer = i
	case strings.HasSuffix(q.URL.Path, "/system/df"):
		answer = struct{}{}
	}
	_ = json.NewEncoder(w).Encode(answer)
}

func openOne(t *testing.T, e *oneImage, live func(context.Context) ([]string, error)) *docker.Runtime {
	t.Helper()
	engine := httptest.NewServer(e)
	r, err := docker.New(docker.Config{Cluster: "c", Agent: "a", Host: "tcp://" + engine.Listener.Addr().String(), Live: live})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = r.Close(context.WithoutCancel(t.Context())) // there is no network
		engine.Close()
	})
	return r
}

// An image that a running step has created or used is kept, even without a container.
func TestReclaimLiveImage(t *testing.T) {
	t.Parallel()
	id := "sha256:" + strings.Repeat("3f4a", 16)
	for name, tt := range map[string]struct {
		live  []string
		err   error
		stays bool
	}{
		"by name":           {live: []string{"other", "app"}, stays: true},
		"by its whole name": {live: []string{"docker.io/library/app:latest"}, stays: true},
		"by id":             {live: []string{id}, stays: true},
		"by a short id":     {live: []string{"3f4a3f4a3f4a"}, stays: true},
		"another tag":       {live: []string{"app:2", "r.example/app", "a", "sha256:"}},
		"nobody knows":      {err: errors.New("no gateway"), stays: true},
		"none":              {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := &oneImage{id: id, tags: []string{"more:1", "app:latest"}}
			r := openOne(t, e, func(context.Context) ([]string, error) { return tt.live, tt.err })
			all, err := r.Usage(t.Context())
			if len(all) != 1 || all[0].InUse != tt.stays || !errors.Is(err, tt.err) {
				t.Fatalf("%+v, %v", all, err)
			}
			if err := r.Reclaim(t.Context(), all[0]); errors.Is(err, runtime.ErrInUse) != tt.stays || e.gone.Load() == tt.stays {
				t.Errorf("Reclaim: %v, gone %t", err, e.gone.Load())
			}
		})
	}
}

// An unnamed image is protected only for danglingGrace, or an incomplete list from the gateway
// would keep it permanently.
func TestReclaimNamelessImage(t *testing.T) {
	t.Parallel()
	e := &oneImage{id: "sha256:1"}
	r := openOne(t, e, func(context.Context) ([]string, error) { return nil, errors.New("no gateway") })
	if err := r.Reclaim(t.Context(), runtime.Kept{Kind: runtime.KeptDangling, ID: e.id}); err != nil || !e.gone.Load() {
		t.Errorf("Reclaim: %v, gone %t", err, e.gone.Load())
	}
}

// If a step fails to move a name to a new image, the image that has the name stays the operator's.
func TestUsedImage(t *testing.T) {
	t.Parallel()
	e := &oneImage{id: "sha256:1", tags: []string{"app:dev"}}
	r := openOne(t, e, nil)
	for _, c := range []struct {
		before  string
		foreign bool
	}{{"sha256:1", true}, {"", false}} {
		names := map[string]string{"app:dev": c.before}
		r.Used(t.Context(), names)
		err := r.Named(t.Context(), names)
		if err != nil {
			t.Fatal(err)
		}
		if k, ok := findKept(t, r, e.id); !ok || k.Foreign != c.foreign {
			t.Errorf("%q had the name: %+v, %t", c.before, k, ok)
		}
	}
}

func TestCleanupSparesOperatorsImageThatStepsRun(t *testing.T) {
	t.Parallel()
	e := &oneImage{id: "sha256:1", tags: []string{"toolchain:1"}}
	r := openOne(t, e, nil)
	r.Used(t.Context(), map[string]string{"toolchain:1": ""})
	k, ok := findKept(t, r, e.id)
	if !ok || !k.Foreign {
		t.Errorf("after a step has run the image: %+v, %t", k, ok)
	}
}

func TestCleanupCoversImageFromAnotherHost(t *testing.T) {
	t.Parallel()
	e := &oneImage{id: "sha256:1", tags: []string{"app:dev"}}
	r := openOne(t, e, nil)
	r.Arrived(e.id)
	k, ok := findKept(t, r, e.id)
	if !ok || k.Foreign {
		t.Errorf("%+v, %t", k, ok)
	}
}

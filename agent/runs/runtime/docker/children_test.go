package docker_test

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// labels returns the labels that the Docker proxy adds to a step's objects.
func labels(cfg docker.Config, id ci.AttemptID) []string {
	return []string{
		"--label", docker.LabelCluster + "=" + cfg.Cluster, "--label", docker.LabelAgent + "=" + string(cfg.Agent),
		"--label", docker.LabelAttempt + "=" + string(id),
	}
}

// createChildren creates containers that ignore SIGTERM, with their own network, a named and an
// anonymous volume. It also creates one that is never started.
func createChildren(t *testing.T, cfg docker.Config, id ci.AttemptID) (containers []string, network, volume string) {
	t.Helper()
	mark := labels(cfg, id)
	network = cli(t, slices.Concat([]string{"network", "create"}, mark, []string{"child-" + random()[:8]})...)
	volume = cli(t, slices.Concat([]string{"volume", "create"}, mark, []string{"child-" + random()[:8]})...)
	for range 3 {
		containers = append(containers, cli(t, slices.Concat([]string{"run", "-d", "--network", network, "-v", volume + ":/v", "-v", "/anonymous"},
			mark, []string{runtimetest.Image, "sleep", "3600"})...))
	}
	return append(containers, cli(t, slices.Concat([]string{"create"}, mark, []string{runtimetest.Image})...)), network, volume
}

// countChildren counts the remaining objects of createChildren.
func countChildren(t *testing.T, cfg docker.Config, id ci.AttemptID) int {
	t.Helper()
	n := 0
	for _, what := range []string{"container ls -a", "network ls", "volume ls"} {
		args := strings.Fields(what + " -q --filter label=" + docker.LabelAttempt + "=" + string(id) + " --filter label=" + docker.LabelAgent + "=" + string(cfg.Agent))
		n += len(strings.Fields(cli(t, args...)))
	}
	return n
}

// Objects that a step created through its socket are removed with it, also after an agent crash.
// Other objects stay.
func TestChildren(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	cfg := newConfig()
	r := open(t, cfg)
	other := ci.AttemptID("other-" + random())
	bystander := cli(t, slices.Concat([]string{"create"}, labels(cfg, other), []string{runtimetest.Image})...)
	stranger := cfg
	stranger.Agent = "stranger"
	h := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "trap '' TERM; sleep 3600", DockerSocket: true})
	foreign := cli(t, slices.Concat([]string{"create"}, labels(stranger, h.Attempt), []string{runtimetest.Image})...)
	t.Cleanup(func() { cli(t, "rm", "-f", foreign) })
	createChildren(t, cfg, h.Attempt)
	if got, err := r.List(t.Context()); err != nil || len(got) != 2 || got[h.Attempt].ID != h.ID || !got[h.Attempt].DockerSocket || got[other].ID != "" {
		t.Errorf("List = %+v, %v", got, err)
	}
	begin := time.Now()
	if err := errors.Join(r.Stop(t.Context(), h, "SIGTERM", 100*time.Millisecond), r.Remove(t.Context(), h)); err != nil {
		t.Fatal(err)
	}
	if n := countChildren(t, cfg, h.Attempt); n > 0 {
		t.Errorf("%d things remain", n)
	}
	t.Logf("a step with four containers, a network and a volume was stopped and gone in %s", time.Since(begin))
	if n := countChildren(t, cfg, other) + countChildren(t, stranger, h.Attempt); n != 2 {
		t.Errorf("%d of 2 containers of others are left", n)
	}
	// Only the leftovers are there.
	got, err := r.List(t.Context())
	if err != nil || len(got) != 1 || !got[other].DockerSocket {
		t.Fatalf("List = %+v, %v, want the other attempt", got, err)
	}
	if err := r.Remove(t.Context(), got[other]); err != nil {
		t.Fatal(err)
	}
	if got, err := r.List(t.Context()); err != nil || len(got) > 0 {
		t.Errorf("List = %+v, %v; %s stays", got, err, bystander)
	}
}

// A network or volume that another container uses is logged and left to a later sweep. The attempt
// still finishes.
func TestChildrenInUse(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	cfg := newConfig()
	r := open(t, cfg)
	id := ci.AttemptID("test-" + random())
	network := cli(t, slices.Concat([]string{"network", "create"}, labels(cfg, id), []string{"child-" + random()[:8]})...)
	volume := cli(t, slices.Concat([]string{"volume", "create"}, labels(cfg, id), []string{"child-" + random()[:8]})...)
	user := cli(t, "run", "-d", "--network", network, "-v", volume+":/v", runtimetest.Image, "sleep", "3600")
	h := runtime.Handle{Attempt: id, Runtime: docker.Name, DockerSocket: true}
	err := r.Remove(t.Context(), h)
	left := countChildren(t, cfg, id)
	cli(t, "rm", "-f", user)
	if err != nil || left != 2 {
		t.Errorf("Remove = %v, %d things left, want the network and the volume", err, left)
	}
	if err := r.Remove(t.Context(), h); err != nil || countChildren(t, cfg, id) != 0 {
		t.Errorf("Remove = %v, %d things left", err, countChildren(t, cfg, id))
	}
}

// proxyEngine starts a proxy to the engine, in which intercept can answer requests itself.
func proxyEngine(t *testing.T, intercept func(http.ResponseWriter, *http.Request) bool) (host string) {
	t.Helper()
	relay := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: "engine"})
	relay.Transport = &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", engineSocket())
	}}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r) {
			relay.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	return "tcp://" + server.Listener.Addr().String()
}

// An empty network that the engine considers in use does not block the attempt. It is removed once
// the engine's count is correct.
func TestNetworkMiscounted(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	runtimetest.NeedImage(t)
	var right atomic.Bool
	cfg := newConfig()
	cfg.Host = proxyEngine(t, func(w http.ResponseWriter, req *http.Request) bool {
		if right.Load() || req.Method != http.MethodDelete || !strings.Contains(req.URL.Path, "/networks/") {
			return false
		}
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusForbidden)
		_, _ = io.WriteString(w, `{"message":"error while removing network: network child has active endpoints"}`)
		return true
	})
	r := open(t, cfg)
	id := ci.AttemptID("test-" + random())
	cli(t, slices.Concat([]string{"network", "create"}, labels(cfg, id), []string{"child-" + random()[:8]})...)
	h := runtime.Handle{Attempt: id, Runtime: docker.Name, DockerSocket: true}
	if err := r.Remove(t.Context(), h); err != nil || countChildren(t, cfg, id) != 1 {
		t.Errorf("Remove = %v, %d things left, want the network", err, countChildren(t, cfg, id))
	}
	right.Store(true)
	if err := r.Remove(t.Context(), h); err != nil || countChildren(t, cfg, id) != 0 {
		t.Errorf("Remove = %v, %d things left", err, countChildren(t, cfg, id))
	}
}

package docker_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"sync"
	"testing"

	imagename "github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// openObserved returns a runtime whose requests pass observe before they reach the engine.
func openObserved(t *testing.T, observe func(*http.Request)) *docker.Runtime {
	t.Helper()
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", engineSocket())
	}
	proxy := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}, ErrorLog: quiet,
		Rewrite: func(r *httputil.ProxyRequest) {
			observe(r.In)
			r.Out.URL.Scheme = "http"
			r.Out.URL.Host = "docker"
		},
	})
	_ = proxy.Listener.Close()
	proxy.Listener = listener
	proxy.Start()
	t.Cleanup(proxy.Close)
	cfg := newConfig()
	cfg.Host = "unix://" + socket
	return open(t, cfg)
}

// dockerOnce returns a function that any goroutine may call, and that runs Docker commands at its first call.
func dockerOnce(t *testing.T, commands ...[]string) func() {
	return sync.OnceFunc(func() {
		for _, args := range commands {
			out, err := exec.Command("docker", args...).CombinedOutput()
			if err != nil {
				t.Errorf("docker %v: %v: %s", args, err, out)
			}
		}
	})
}

func TestRebuildBeforeCreate(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for _, user := range []string{"step", "service"} {
		t.Run(user, func(t *testing.T) {
			first := derive(t, "LABEL v=1")
			second := derive(t, "LABEL v=2")
			name := "slipway-test/rebuilt:" + random()
			cli(t, "tag", first, name)
			// A build on the containerd store has this effect.
			rebuild := dockerOnce(t, []string{"tag", second, name}, []string{"rmi", "-f", first})
			r := openObserved(t, func(req *http.Request) {
				if strings.HasSuffix(req.URL.Path, "/containers/create") {
					rebuild()
				}
			})
			spec := runtime.Spec{Image: name, Command: []string{"true"}}
			suffix := ""
			if user == "service" {
				spec.Image = second
				spec.Services = []runtime.Service{{ID: "db", Image: name, Pull: ci.PullNever}}
				suffix = "-db"
			}
			h := prepare(t, r, spec)
			container := strings.TrimSpace(cli(t, "inspect", "-f", "{{.Name}}", h.ID)) + suffix
			got := strings.TrimSpace(cli(t, "inspect", "-f", "{{.Image}}", container))
			reported := h.ImageDigest + h.ServiceDigests
			if got != second || strings.Contains(reported, first) {
				t.Errorf("the container has the image %s, and reports %s; want %s", got, reported, second)
			}
		})
	}
}

func TestNameIsTakenAfterPull(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	published := derive(t, "LABEL v=published")
	built := derive(t, "LABEL v=built")
	origin := httptest.NewServer(registry.New(registry.Logger(quiet)))
	t.Cleanup(origin.Close)
	name := origin.Listener.Addr().String() + "/app:v1"
	cli(t, "tag", published, name)
	cli(t, "push", name)

	var pulled sync.Once
	take := dockerOnce(t, []string{"tag", built, name})
	next := make(chan func(), 1)
	r := openObserved(t, func(req *http.Request) {
		select {
		case action := <-next:
			action()
		default:
		}
		if strings.HasSuffix(req.URL.Path, "/images/create") {
			pulled.Do(func() { next <- take })
		}
	})
	id, _, release, err := r.ResolveImage(t.Context(), runtime.Spec{Image: name, Tenant: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	release()
	if id != published {
		t.Errorf("the pull has yielded %s instead of %s; the built image is %s", id, published, built)
	}
}

func TestPullAfterAnotherPlatform(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	origin := httptest.NewServer(registry.New(registry.Logger(quiet)))
	t.Cleanup(origin.Close)
	ref, err := imagename.ParseReference(origin.Listener.Addr().String() + "/app:v1")
	if err != nil {
		t.Fatal(err)
	}
	var index v1.ImageIndex = empty.Index
	for _, arch := range []string{"s390x", goruntime.GOARCH} {
		config := &v1.ConfigFile{OS: "linux", Architecture: arch, Author: random(), RootFS: v1.RootFS{Type: "layers"}}
		image, err := mutate.ConfigFile(empty.Image, config)
		if err == nil {
			image, err = mutate.AppendLayers(image, static.NewLayer(make([]byte, 1024), types.DockerUncompressedLayer))
		}
		if err != nil {
			t.Fatal(err)
		}
		index = mutate.AppendManifests(index, mutate.IndexAddendum{Add: image, Descriptor: v1.Descriptor{Platform: config.Platform()}})
	}
	err = remote.WriteIndex(ref, index)
	if err != nil {
		t.Fatal(err)
	}
	cli(t, "pull", "--platform", "linux/s390x", ref.String())
	foreign := strings.TrimSpace(cli(t, "inspect", "-f", "{{.Id}}", ref.String()))
	id, _, release, err := r.ResolveImage(t.Context(), runtime.Spec{Image: ref.String(), Tenant: "shop"})
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", foreign, id).Run() })
	if err != nil {
		t.Fatal(err)
	}
	release()
	arch := strings.TrimSpace(cli(t, "inspect", "-f", "{{.Architecture}}", id))
	if arch != goruntime.GOARCH {
		t.Errorf("the pulled image is for %q", arch)
	}
}

func TestReleaseNameProtectsAndGrantsNothing(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	cfg := newConfig()
	cfg.Reclaim = docker.ReclaimAll
	r := open(t, cfg)
	name := "slipway-release:" + random()
	id := importImage(t, name)
	kept, _ := findKept(t, r, id)
	err := r.Reclaim(t.Context(), kept)
	if !kept.InUse || err == nil {
		t.Errorf("disk clean-up lists the image as %+v, and its deletion returns %v", kept, err)
	}
	for _, image := range []string{name, id} {
		_, err = r.Identify(t.Context(), runtime.Spec{Image: image, Tenant: "other", Restricted: true, Pull: ci.PullNever}, "")
		if err == nil {
			t.Errorf("a restricted tenant may use %s", image)
		}
	}
}

package instance

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	busybox = "slipway-test/busybox:latest"
	secret  = "hunter2-swordfish"
)

var apiKey = service.Key{Environment: "beta", Service: "api"}

// fakeProxy records its table. Drain blocks while a request is held open.
type fakeProxy struct {
	mu      sync.Mutex
	table   *table.Table
	request sync.RWMutex
}

func (p *fakeProxy) Ensure(context.Context) (service.Host, error) {
	return service.Host{Address: "127.0.0.1:1"}, nil
}

func (p *fakeProxy) set(t *table.Table) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.table = t
	return nil
}

func (p *fakeProxy) Apply(_ context.Context, t table.Table) error { return p.set(&t) }

func (p *fakeProxy) Stop(context.Context) error { return p.set(nil) }

func (p *fakeProxy) Drain(context.Context, service.InstanceID) error {
	p.request.Lock()
	defer p.request.Unlock()
	return nil
}

func (p *fakeProxy) current() *table.Table {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.table
}

// host is a Manager on the real engine. The test plays the coordinator.
type host struct {
	t       *testing.T
	cfg     Config
	m       *Manager
	proxy   *fakeProxy
	stop    func()
	offline atomic.Bool // no coordinator answers
}

func newHost(t *testing.T, change ...func(*Config)) *host {
	t.Helper()
	needs.Image(t, busybox)
	h := &host{t: t}
	h.cfg = Config{
		Dir: filepath.Join(t.TempDir(), "hosting"), Cluster: "test", Log: slog.New(slog.NewTextHandler(t.Output(), nil)),
		Pull: func(_ context.Context, a *service.Assignment, _ []ci.RegistryLogin) (Image, error) {
			if a.Image != busybox && !strings.HasPrefix(a.Image, "sha256:") {
				return Image{}, ci.Errorf(ci.NotFound, "no image %s", a.Image)
			}
			return Image{ID: a.Image, Digest: "digest", Release: func() {}}, nil
		},
		Credentials: func(context.Context, service.Key, service.InstanceID) (*ci.Credentials, error) {
			if h.offline.Load() {
				return nil, ci.Errorf(ci.Unavailable, "no coordinator answers")
			}
			return &ci.Credentials{Secrets: map[string][]byte{"token": []byte(secret)}}, nil
		},
	}
	for _, f := range change {
		f(&h.cfg)
	}
	t.Cleanup(func() {
		h.stop()
		for _, kind := range []string{"container", "network", "volume"} {
			for _, object := range h.objects(kind) {
				if kind == "container" {
					h.docker("rm", "-fv", object)
				} else {
					h.docker(kind, "rm", object)
				}
			}
		}
	})
	h.start()
	return h
}

func (h *host) start() {
	h.t.Helper()
	h.proxy = &fakeProxy{}
	h.cfg.Proxy = h.proxy
	m, err := New(h.cfg)
	if err != nil {
		h.t.Fatal(err)
	}
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("manager", func(ctx context.Context) {
		if err := m.Run(ctx); err != nil {
			h.t.Error(err)
		}
	})
	h.m, h.stop = m, func() { _ = tasks.Stop() }
}

func (h *host) docker(args ...string) string {
	h.t.Helper()
	out, err := exec.Command("docker", args...).CombinedOutput()
	if err != nil {
		h.t.Errorf("docker %v: %v: %s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (h *host) objects(kind string) []string {
	args := []string{kind, "ls", "-q", "--filter", "label=" + labelOwner + "=" + shortHash(h.cfg.Dir)}
	if kind == "container" {
		args = append(args, "-a")
	}
	return strings.Fields(h.docker(args...))
}

// derive returns an image in which a script has run, with Dockerfile instructions applied.
// Call it before newHost, so that the image outlives the containers.
func derive(t *testing.T, script string, instructions ...string) string {
	t.Helper()
	needs.Image(t, busybox)
	// The label keeps tests from sharing a layer, which the first to finish would delete.
	file := fmt.Sprintf("FROM %s\nLABEL test=%s\nRUN %s\n%s\n", busybox, id.New(), script, strings.Join(instructions, "\n"))
	// The classic builder's cache lookup fails if a parallel test deletes another child of the base.
	build := exec.Command("docker", "build", "-q", "--no-cache", "--force-rm", "--network", "none", "-")
	build.Env, build.Stdin, build.Stderr = append(os.Environ(), "DOCKER_BUILDKIT=0"), strings.NewReader(file), t.Output()
	out, err := build.Output()
	if err != nil {
		t.Fatalf("cannot build an image: %v", err)
	}
	image := strings.TrimSpace(string(out))
	t.Cleanup(func() { (&host{t: t}).docker("rmi", "-f", image) })
	return image
}

// sh runs a script in an instance.
func (h *host) sh(a service.Assignment, script string) string {
	h.t.Helper()
	return strings.Join(strings.Fields(h.docker("exec", containerName(a.ID), "sh", "-ec", script)), " ")
}

func assignment(script string) service.Assignment {
	argv := []string{"sh", "-c", script}
	return service.Assignment{
		ID: service.InstanceID(id.New()), Key: apiKey, Tenant: "shop", Release: "r1", Want: service.WantRun, Image: busybox, Credentials: true,
		Config: service.Config{
			Command: argv, Before: argv, Secrets: map[string]string{"TOKEN": "token"}, Port: 8080, Protocol: service.ProtocolHTTP,
			Health: service.Health{Interval: 100 * time.Millisecond, Timeout: 30 * time.Second},
			Stop:   service.Stop{Drain: time.Minute, Grace: time.Minute},
		},
	}
}

func wanting(a service.Assignment, want service.Want) service.Assignment {
	a.Want = want
	return a
}

func desire(all ...service.Assignment) *service.Desired {
	route := service.Route{Key: apiKey}
	for _, a := range all {
		route.Backends = append(route.Backends, service.Backend{Instance: a.ID})
	}
	return &service.Desired{Assignments: all, Routing: service.Routing{Environments: []service.Ingress{{Name: "beta"}}, Routes: []service.Route{route}}}
}

func (h *host) assign(all ...service.Assignment) { h.m.Set(desire(all...)) }

func (h *host) eventually(what string, ok func() bool) {
	h.t.Helper()
	testkit.Eventually(h.t, what, ok, func() any { return h.m.Report() })
}

func (h *host) status(a service.Assignment) (status service.Status, reported bool) {
	r := h.m.Report()
	if r == nil {
		return status, false
	}
	i := slices.IndexFunc(r.Instances, func(in service.InstanceReport) bool { return in.ID == a.ID })
	if i < 0 {
		return status, false
	}
	return r.Instances[i].Status, true
}

// await waits for a state whose message contains a text.
func (h *host) await(a service.Assignment, state service.State, message string) (status service.Status) {
	h.t.Helper()
	h.eventually("the instance is "+state.String()+" "+message, func() bool {
		status, _ = h.status(a)
		return status.State == state && strings.Contains(status.Message, message)
	})
	return status
}

func (h *host) console(req service.ConsoleRequest) *service.ConsoleResponse {
	h.t.Helper()
	req.Key, req.Tenant = apiKey, "shop"
	res, err := h.m.Console(h.t.Context(), &req)
	if err != nil {
		h.t.Fatal(err)
	}
	return res
}

func texts(lines []service.LogLine) (all []string) {
	for _, l := range lines {
		all = append(all, l.Text)
	}
	return all
}

func (h *host) logs() []string {
	h.t.Helper()
	return texts(h.console(service.ConsoleRequest{Logs: &service.LogQuery{Tail: 100}}).Lines)
}

func (h *host) requirePrivate() {
	h.t.Helper()
	err := filepath.Walk(h.cfg.Dir, func(path string, info os.FileInfo, err error) error {
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			h.t.Errorf("%s has mode %v", path, info.Mode())
		}
		return nil // temporary files come and go
	})
	if err != nil {
		h.t.Fatal(err)
	}
}

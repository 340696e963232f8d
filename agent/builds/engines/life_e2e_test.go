//go:build e2e

package engines

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 2 && os.Args[1] == "keeper" {
		if RunKeeper(context.Background(), os.Stdin, os.Stdout) != nil {
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// closedUplinks are network namespaces that lead nowhere.
type closedUplinks struct{ t *testing.T }

func (u closedUplinks) StartUplink(context.Context, string) (string, int, netip.Addr, error) {
	n, pid := newNetwork(u.t)
	run(u.t, n, "ip link add eth0 mtu 1400 type veth peer name end")
	number, err := strconv.Atoi(pid)
	return "uplink", number, netip.MustParseAddr("198.51.100.1"), err
}

func (closedUplinks) StartAnchor(context.Context, string, string, string, []string) (string, int, error) {
	return "", 0, nil
}

func (closedUplinks) RemoveUplink(context.Context, string) error { return nil }

// newManager returns a manager whose host engine reports the store of the suite's engine, and a registry mirror unless that is empty.
func newManager(t *testing.T, mirror string) *Manager {
	var containerdStore atomic.Bool
	containerdStore.Store(suiteHasContainerdStore(t))
	return newManagerOn(t, mirror, &containerdStore)
}

func suiteHasContainerdStore(t *testing.T) bool {
	t.Helper()
	needs.Docker(t)
	var info storageInfo
	err := call(t.Context(), HostSocket(""), http.MethodGet, "/info", nil, &info)
	if err != nil {
		t.Fatal(err)
	}
	return info.isContainerd()
}

func newManagerOn(t *testing.T, mirror string, containerdStore *atomic.Bool) *Manager {
	needs.Root(t)
	needs.Program(t, "dockerd")
	runtimeDir, err := os.MkdirTemp("/run", "engines")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(runtimeDir) })
	socket := filepath.Join(runtimeDir, "host.sock")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	host := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		status := `[]`
		if containerdStore.Load() {
			status = `[["driver-type","io.containerd.snapshotter.v1"]]`
		}
		if mirror == "" {
			fmt.Fprintf(w, `{"DriverStatus":%s}`, status)
			return
		}
		// The proxy is the mirror too, so no request leaves the test.
		fmt.Fprintf(w, `{"HttpsProxy":%q,"RegistryConfig":{"Mirrors":[%[1]q]},"DriverStatus":%s}`, mirror, status)
	})}
	go func() { _ = host.Serve(listener) }()
	t.Cleanup(func() { _ = host.Close() })
	return New(Config{
		Dir: t.TempDir(), RuntimeDir: runtimeDir, Command: []string{"/proc/self/exe", "keeper"}, HostSocket: socket, CgroupDriver: "cgroupfs",
		Uplinks: closedUplinks{t}, Idle: 2 * time.Second, MaxIdle: 1, Log: slog.New(slog.DiscardHandler),
	})
}

// TestE2EEngineLife covers what a fleet cannot show quickly: a killed keeper, the idle stop, and a fork's engine.
func TestE2EEngineLife(t *testing.T) {
	var mirrored atomic.Bool
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mirrored.CompareAndSwap(false, strings.Contains(r.URL.Path, "/library/missing/"))
		if r.URL.Path != "/v2/" {
			http.NotFound(w, r)
		}
	}))
	defer mirror.Close()
	m, busybox := newManager(t, mirror.URL), needs.Program(t, "busybox")
	key := Key{Tenant: "t", Trust: ci.TrustUntrusted, Run: "r"}
	p := m.paths(key.name())
	attach := func(id ci.AttemptID) (sh func(script string) error) {
		t.Helper()
		a := Attempt{ID: id, Label: "attempt=" + string(id), Resources: ci.Resources{Memory: 64 << 20, Pids: 200}}
		if _, err := m.Attach(t.Context(), key, a, func(string) {}); err != nil {
			t.Fatal(err)
		}
		at := m.Endpoint(key, id)
		return func(script string) error {
			cmd := exec.CommandContext(t.Context(), "sh", "-ec", script, "sh", busybox, "--cgroup-parent="+at.Cgroup)
			cmd.Env = append(os.Environ(), "DOCKER_HOST=unix://"+at.Socket)
			if out, err := cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		}
	}
	first := attach("first")
	if err := first(`tar -C "$(dirname "$1")" -c busybox | docker import - base
docker pull missing && exit 1
code=0; docker run --rm $2 base /busybox dd if=/dev/zero of=/dev/null bs=200M count=1 || code=$?; test $code = 137
docker pause $(docker run -d --restart always $2 base /busybox sleep 6000)`); err != nil {
		t.Fatal(err)
	}
	wantPressure := func(id ci.AttemptID, want Pressure) {
		t.Helper()
		if got, err := m.Pressure(t.Context(), key, id); got != want || err != nil {
			t.Errorf("%s: got %+v, %v; want %+v", id, got, err, want)
		}
	}
	wantPressure("first", Pressure{Memory: true})
	detach := func(id ci.AttemptID) {
		t.Helper()
		err := m.Detach(t.Context(), key, id)
		if err != nil {
			t.Fatal(err)
		}
	}
	detach("first")
	next := attach("next")
	const eat = "/busybox dd if=/dev/zero of=/dev/null bs=200M count=1"
	if err := next(`docker run --rm $2 --memory 16M base ` + eat + ` && exit 1
docker run --rm $2 base /busybox sh -c 'while /busybox true; do /busybox sleep 60 & done' || true`); err != nil {
		t.Fatal(err)
	}
	counted, _ := filepath.Glob("/sys/fs/cgroup/*/slipway/*" + p.ID + "/pids.peak")
	unified, _ := filepath.Glob("/sys/fs/cgroup/slipway/*" + p.ID + "/pids.peak")
	pids := len(counted)+len(unified) > 0      // since Linux 6.1
	wantPressure("next", Pressure{Pids: pids}) // a container's own limit is not the step's
	if next(`printf 'FROM base\nRUN ["/busybox", "sh", "-c", "`+eat+`"]' | DOCKER_BUILDKIT=1 /usr/bin/docker build -`) == nil {
		t.Error("a build has exceeded the memory limit")
	}
	wantPressure("next", Pressure{Memory: true, Pids: pids})
	if !mirrored.Load() {
		t.Error("the engine did not use the mirror on the host's loopback")
	}

	if err := m.keepers[0].Kill(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the attempt has lost its engine", func() bool { return m.Lost(t.Context(), key, "next") })
	if next("docker ps") == nil {
		t.Error("an attempt can use its killed engine")
	}
	_, release, err := m.Borrow(t.Context(), key.name())
	if err != nil {
		t.Fatal(err)
	}
	if next("docker ps") == nil || !m.Lost(t.Context(), key, "next") {
		t.Error("an attempt of the killed engine can use the new one")
	}
	detach("next")
	if !errors.Is(m.Evict(t.Context(), key.name()), ErrInUse) {
		t.Error("an engine was deleted while the agent used its images")
	}
	second := attach("second")
	release()
	if err := second(`docker image inspect base; test -z "$(docker ps -aq)"`); err != nil {
		t.Errorf("after the restart: %v", err)
	}

	sweep := func() {
		if err := m.Sweep(t.Context(), func(ci.AttemptID) bool { return false }); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, "the idle engine is deleted", func() bool { sweep(); return len(m.all()) == 0 })
	for _, pattern := range []string{p.Run, "/sys/fs/cgroup/*/slipway/*" + p.ID, "/sys/fs/cgroup/slipway/*" + p.ID} {
		if left, _ := filepath.Glob(pattern); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	}
}

//go:build e2e && linux

package builder

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/registry"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	busybox = "slipway-test/busybox:latest"
	// Both addresses are in the network namespace of a test host.
	endpoint = "127.0.0.1:5000"
	external = "127.0.0.1:5001"
)

// testRegistry wants the password "right", and stores unique tags as the agent's endpoint does.
type testRegistry struct {
	store    http.Handler
	failures atomic.Int32 // of manifest uploads, still to come
	status   atomic.Int32 // of every request for content, unless it is 0
}

func newTestRegistry() *testRegistry {
	return &testRegistry{store: registry.New(registry.Logger(log.New(io.Discard, "", 0)))}
}

func (reg *testRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if _, password, _ := r.BasicAuth(); password != "right" {
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		http.Error(w, `{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}`, http.StatusUnauthorized)
		return
	}
	status := int(reg.status.Load())
	if status != 0 && r.URL.Path != "/v2/" {
		code := map[int]string{401: "UNAUTHORIZED", 404: "MANIFEST_UNKNOWN", 429: "TOOMANYREQUESTS", 503: "UNAVAILABLE"}[status]
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(status)
		fmt.Fprintf(w, `{"errors":[{"code":%q,"message":"as the test demands"}]}`, code)
		return
	}
	if dir, tag := path.Split(r.URL.Path); r.Method == http.MethodPut && strings.HasSuffix(dir, "/manifests/") {
		if reg.failures.Add(-1) >= 0 {
			http.Error(w, "restarting", http.StatusServiceUnavailable)
			return
		}
		r.URL.Path = dir + buildjob.StoredTag(tag)
	}
	reg.store.ServeHTTP(w, r)
}

// testHost is a Docker engine in a network namespace of its own, where it reaches both registries.
type testHost struct {
	socket         string
	registrySocket string
	servers        map[string]*http.Server // by address
}

func startHost(t testing.TB, cluster, other *testRegistry) *testHost {
	t.Helper()
	needs.Root(t)
	needs.Image(t, busybox)
	dir, err := os.MkdirTemp("", "slipway-builder-")
	if err != nil {
		t.Fatal(err)
	}
	h := &testHost{socket: dir + "/d.sock", registrySocket: dir + "/r.sock", servers: map[string]*http.Server{}}
	output := &bytes.Buffer{}
	dockerd := exec.Command(needs.Program(t, "dockerd"), "--data-root", dir+"/data", "--exec-root", dir+"/exec", "--pidfile", dir+"/pid",
		"--host", "unix://"+h.socket, "--iptables=false", "--containerd-namespace", filepath.Base(dir))
	dockerd.Env, dockerd.Stderr, dockerd.WaitDelay = []string{"PATH=" + os.Getenv("PATH")}, output, time.Second
	var thread sync.WaitGroup
	thread.Go(func() {
		runtime.LockOSThread() // never unlocked, so the thread ends with its namespace
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			err = exec.Command("ip", "link", "set", "lo", "up").Run()
		}
		if err == nil {
			err = errors.Join(h.serve(t, "tcp", endpoint, cluster), h.serve(t, "tcp", external, other),
				h.serve(t, "unix", h.registrySocket, cluster), dockerd.Start())
		}
	})
	if thread.Wait(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_, _ = dockerd.Process.Signal(syscall.SIGTERM), dockerd.Wait()
		mounts, _ := os.ReadFile("/proc/self/mounts")
		for _, point := range slices.Backward(strings.Fields(string(mounts))) {
			if strings.HasPrefix(point, dir+"/") {
				_ = unix.Unmount(point, unix.MNT_DETACH)
			}
		}
		os.RemoveAll(dir)
	})
	for deadline, tick := time.After(2*time.Minute), time.Tick(100*time.Millisecond); h.command("version").Run() != nil; {
		select {
		case <-tick:
		case <-deadline:
			t.Fatalf("dockerd does not start:\n%s", output)
		}
	}
	saved, err := exec.Command("docker", "save", busybox).Output()
	load := h.command("load")
	if load.Stdin = bytes.NewReader(saved); err != nil || load.Run() != nil {
		t.Fatal("cannot copy", busybox, err)
	}
	return h
}

func (h *testHost) serve(t testing.TB, network, addr string, handler http.Handler) error {
	l, err := net.Listen(network, addr)
	if err != nil {
		return err
	}
	server := &http.Server{Handler: handler}
	h.servers[addr] = server
	var served sync.WaitGroup
	served.Go(func() { _ = server.Serve(l) })
	t.Cleanup(func() { server.Close(); served.Wait() })
	return nil
}

// dockerCLI is a Docker client that can use BuildKit. Newer ones need buildx for that, and Debian's 20.10 does not.
var dockerCLI = sync.OnceValue(func() string {
	if exec.Command("docker", "buildx", "version").Run() == nil {
		return "docker"
	}
	return "/usr/bin/docker"
})

func (h *testHost) command(args ...string) *exec.Cmd {
	cmd := exec.Command(dockerCLI(), append([]string{"-H", "unix://" + h.socket}, args...)...)
	cmd.Env = append(os.Environ(), "DOCKER_BUILDKIT=1")
	return cmd
}

func (h *testHost) docker(t testing.TB, args ...string) string {
	t.Helper()
	cmd, stderr := h.command(args...), &bytes.Buffer{}
	cmd.Stderr = stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("docker %v: %v\n%s", args, err, stderr)
	}
	return string(out)
}

// sh runs a script in a built image.
func (h *testHost) sh(t testing.TB, r result, script string) string {
	t.Helper()
	return h.docker(t, "run", "--rm", "--network=none", strings.Replace(r.ref(), ci.RegistryHost, endpoint, 1), "sh", "-c", script)
}

type result struct {
	outputs map[string]string
	log     string
	err     error
}

func (r result) ref() string { return r.outputs[ci.BuildOutputRef] }

// newJob returns a member's job for a new workspace and repository.
func newJob(t testing.TB, files map[string]string) buildjob.Job {
	t.Helper()
	job := buildjob.Job{
		Build: ci.Build{Name: strings.ToLower(rand.Text()[:8]), Context: "."}, Tenant: "shop", Workspace: t.TempDir(), Registry: endpoint,
		Logins: []ci.RegistryLogin{{Registry: endpoint, Username: "attempt", Password: "right"}},
		Report: filepath.Join(t.TempDir(), "report.json"),
	}
	writeFiles(t, job.Workspace, files)
	return job
}

// loginConfig returns a directory for the client's --config, with a login for the cluster's registry.
func loginConfig(t testing.TB) string {
	dir := t.TempDir()
	writeFiles(t, dir, map[string]string{"config.json": `{"auths":{"` + endpoint + `":{"auth":"dTpyaWdodA=="}}}`})
	return dir
}

// assign returns a new attempt of a job on the host.
func (h *testHost) assign(job buildjob.Job) *buildjob.Job {
	job.Socket = h.socket
	job.RegistrySocket = h.registrySocket
	job.Attempt = ci.AttemptID(strings.ToLower(rand.Text()))
	return &job
}

func (h *testHost) try(t testing.TB, job buildjob.Job) result {
	var log strings.Builder
	outputs, err := run(t.Context(), h.assign(job), &log)
	return result{outputs, log.String(), err}
}

func (h *testHost) build(t testing.TB, job buildjob.Job) result {
	t.Helper()
	r := h.try(t, job)
	if r.err != nil {
		t.Fatalf("%v\n%s", r.err, r.log)
	}
	return r
}

//go:build e2e

package docker_test

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// engine is a private dockerd.
type engine struct {
	t    *testing.T
	dir  string
	args []string
	cmd  *exec.Cmd
	out  bytes.Buffer
}

func newEngine(t *testing.T, args ...string) *engine {
	t.Helper()
	needs.Root(t)
	dockerd := needs.Program(t, "dockerd")
	runtimetest.NeedImage(t)
	dir, err := os.MkdirTemp("", "slipway-engine-")
	if err == nil {
		err = os.Chmod(dir, 0o711) // users of containers pass through it
	}
	if err != nil {
		t.Fatal(err)
	}
	e := &engine{t: t, dir: dir, args: append([]string{
		dockerd, "--data-root", dir + "/data", "--exec-root", dir + "/exec",
		"--pidfile", dir + "/pid", "--host", e2eHost(dir), "--bridge=none", "--iptables=false",
	}, args...)}
	t.Cleanup(func() {
		e.removeContainers()
		e.stop(syscall.SIGTERM)
		if t.Failed() {
			t.Logf("dockerd:\n%s", e.out.String())
		}
		unmount(dir)
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	e.start()
	save := exec.Command("docker", "save", runtimetest.Image)
	load := exec.Command("docker", "-H", e2eHost(dir), "load")
	if load.Stdin, err = save.StdoutPipe(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(save.Start(), load.Run(), save.Wait()); err != nil {
		t.Fatal(err)
	}
	return e
}

// unmount removes the mounts that a killed engine left, deepest first.
func unmount(dir string) {
	mounts, _ := os.ReadFile("/proc/self/mounts")
	var points []string
	for line := range strings.Lines(string(mounts)) {
		if f := strings.Fields(line); len(f) > 1 && strings.HasPrefix(f[1], dir+"/") {
			points = append(points, f[1])
		}
	}
	slices.Sort(points)
	for _, p := range slices.Backward(points) {
		_ = syscall.Unmount(p, unix.MNT_DETACH)
	}
}

func e2eHost(dir string) string { return "unix://" + filepath.Join(dir, "d.sock") }

func (e *engine) start() {
	e.t.Helper()
	// A killed engine's containerd stays a zombie if nothing reaps orphans, and the next engine
	// would consider it running.
	for _, name := range []string{"containerd.pid", "containerd.sock"} {
		_ = os.Remove(filepath.Join(e.dir, "exec", "containerd", name))
	}
	e.cmd = exec.Command(e.args[0], e.args[1:]...)
	e.cmd.Stderr = &e.out
	// Use a separate network namespace: an engine without a default bridge deletes docker0, even
	// another engine's.
	e.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	if err := e.cmd.Start(); err != nil {
		e.t.Fatal(err)
	}
	for end, tick := time.After(time.Minute), time.Tick(100*time.Millisecond); ; {
		if exec.Command("docker", "-H", e2eHost(e.dir), "version").Run() == nil {
			return
		}
		select {
		case <-tick:
		case <-end:
			e.t.Fatal("the private engine does not answer")
		}
	}
}

// removeContainers deletes the containers: with live restore they would outlive the engine.
func (e *engine) removeContainers() {
	out, err := exec.Command("docker", "-H", e2eHost(e.dir), "ps", "-aq").Output()
	if err != nil {
		e.t.Errorf("cannot list what the private engine runs: %v", err)
	}
	if ids := strings.Fields(string(out)); len(ids) > 0 {
		if out, err := exec.Command("docker", append([]string{"-H", e2eHost(e.dir), "rm", "-f"}, ids...)...).CombinedOutput(); err != nil {
			e.t.Errorf("cannot delete what the private engine runs: %v\n%s", err, out)
		}
	}
}

func (e *engine) stop(sig syscall.Signal) {
	if e.cmd == nil {
		return
	}
	_ = e.cmd.Process.Signal(sig)
	_ = e.cmd.Wait()
	e.cmd = nil
}

// An engine restart kills its containers unless live restore is on. Wait reports the correct
// outcome in both cases.
//
//test:once
func TestE2EEngineRestart(t *testing.T) {
	for _, tt := range []struct {
		name string
		args []string
		sig  syscall.Signal
		live bool
	}{
		{"TERM", nil, syscall.SIGTERM, false},
		{"KILL", nil, syscall.SIGKILL, false},
		{"KILL with live restore", []string{"--live-restore"}, syscall.SIGKILL, true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			e := newEngine(t, tt.args...)
			cfg := pooled(2)
			cfg.Host = e2eHost(e.dir)
			r, err := docker.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			warm(t, r, 2)
			work := t.TempDir()
			h := start(t, r, runtime.Spec{
				Image: runtimetest.Image, WorkDir: "/w", Mounts: []runtime.Mount{{Source: work, Target: "/w"}},
				Script: "echo before; touch up; while [ ! -e go ]; do sleep 0.1; done; echo after; exit 5",
			})
			t.Cleanup(func() {
				if err := errors.Join(r.Remove(t.Context(), h), r.Close(t.Context())); err != nil && t.Context().Err() == nil {
					t.Error(err)
				}
			})
			var out text
			var end runtime.Exit
			var g errgroup.Group
			g.Go(func() error { return r.Logs(t.Context(), h, "", &out) })
			g.Go(func() (err error) { end, err = r.Wait(t.Context(), h); return err })
			// Wait until user code is running, so that Wait is blocked.
			for end, tick := time.After(time.Minute), time.Tick(20*time.Millisecond); ; {
				if _, err := os.Stat(work + "/up"); err == nil {
					break
				}
				select {
				case <-tick:
				case <-end:
					t.Fatal("the step does not start")
				}
			}
			e.stop(tt.sig)
			e.start()
			if err := os.WriteFile(work+"/go", nil, 0o644); err != nil {
				t.Fatal(err)
			}
			if err := g.Wait(); err != nil {
				t.Fatal(err)
			}
			t.Logf("the step ends with code %d, reason %q and %d bytes of log", end.Code, end.Reason, out.Len())
			if tt.live && (end.Code != 5 || end.Reason != "" || out.String() != "before\nafter\n") {
				t.Errorf("exit %+v, log %q, want code 5 and a whole log", end, out.String())
			}
			// Idle sandboxes that the restart killed are recreated, and survivors are used. After
			// SIGKILL, this test's engine has lost its bridge with its namespace.
			if tt.live || tt.sig == syscall.SIGTERM {
				warm(t, r, 1)
				if _, e := run(t, r, runtime.Spec{Image: runtimetest.Image, Script: "grep eth0 /proc/net/dev"}); e.Code != 0 {
					t.Errorf("a step after the restart ends with %+v", e)
				}
			}
			if !tt.live && end.Reason != ci.ReasonDockerRestarted {
				t.Errorf("exit %+v, want reason docker_restarted", end)
			}
		})
	}
}

// The engine stops a step while the agent is down. The step must not pass by exiting with 0 on
// SIGTERM, nor count as its own failure if neither the engine nor the shim saw its exit.
//
//test:once
func TestE2EEngineRestartUnseen(t *testing.T) {
	for _, shimToo := range []bool{false, true} {
		e := newEngine(t)
		cfg := newConfig()
		cfg.Host = e2eHost(e.dir)
		work := t.TempDir()
		h := start(t, open(t, cfg), runtime.Spec{
			Image: runtimetest.Image, Mounts: []runtime.Mount{{Source: work, Target: "/w"}}, Network: ci.NetworkNone,
			Script: "trap 'exit 0' TERM; touch /w/up; while :; do sleep 0.05; done",
		})
		eventually(t, "the step is up", func() bool { _, err := os.Stat(work + "/up"); return err == nil })
		if shimToo {
			e.stop(syscall.SIGKILL)
			cli := exec.Command("pkill", "-KILL", "-f", "containerd-shim.*"+e.dir)
			if out, err := cli.CombinedOutput(); err != nil {
				t.Fatalf("no shim to kill: %v\n%s", err, out)
			}
		} else {
			e.stop(syscall.SIGTERM)
		}
		e.start()
		end, err := open(t, cfg).Wait(t.Context(), h)
		t.Logf("shim killed %t: %+v", shimToo, end)
		if err != nil || end.Reason != ci.ReasonInfra {
			t.Errorf("shim killed %t: ends with %+v, %v; want infra", shimToo, end, err)
		}
	}
}

// With user namespace remapping, the image's root can still write the step's directories.
func TestE2EUsersRemapped(t *testing.T) {
	t.Parallel()
	e := newEngine(t, "--userns-remap=default")
	cfg := newConfig()
	cfg.Host = e2eHost(e.dir)
	r := open(t, cfg)
	if _, err := r.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	work, cache := t.TempDir(), t.TempDir()
	for dir := work; dir != "/tmp"; dir = filepath.Dir(dir) {
		if err := os.Chmod(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(os.Mkdir(work+"/sub", 0o755), os.Chmod(cache, 0o777), os.Mkdir(cache+"/sub", 0o755)); err != nil {
		t.Fatal(err)
	}
	out, end := run(t, r, runtime.Spec{
		Image: runtimetest.Image, WorkDir: work, Network: ci.NetworkNone, Script: "touch new sub/new c/sub/new; echo fine",
		Mounts:   []runtime.Mount{{Source: work, Target: work}, {Source: cache, Target: work + "/c"}},
		Writable: []string{work}, Shared: []string{cache},
	})
	if out != "fine\n" || end.Code != 0 {
		t.Errorf("%q, %+v", out, end)
	}
}

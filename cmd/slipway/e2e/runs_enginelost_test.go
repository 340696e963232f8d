//go:build e2e

package e2e

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/launch"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// ownEngine is a dockerd of one test.
type ownEngine struct {
	t     *testing.T
	kind  launch.Engine
	dir   string
	host  string
	flags []string
	proc  *launch.Process
}

// startEngine starts an engine of the suite's kind, with a copy of the image.
func startEngine(t *testing.T, image string, flags ...string) *ownEngine {
	t.Helper()
	return startEngineOf(t, launch.SuiteEngine, image, flags...)
}

// startEngineOf is startEngine for a chosen kind.
func startEngineOf(t *testing.T, kind launch.Engine, image string, flags ...string) *ownEngine {
	t.Helper()
	needs.Root(t)
	needs.Program(t, "dockerd")
	dir, err := os.MkdirTemp("/tmp", "swd")
	if err != nil {
		t.Fatal(err)
	}
	e := &ownEngine{t: t, kind: kind, dir: dir, host: "unix://" + dir + "/d.sock", flags: flags}
	t.Cleanup(e.remove)
	e.start()
	save, load := exec.Command("docker", "save", image), e.docker("load")
	if load.Stdin, err = save.StdoutPipe(); err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(save.Start(), load.Run(), save.Wait()); err != nil {
		t.Fatal(err)
	}
	return e
}

func (e *ownEngine) docker(args ...string) *exec.Cmd {
	return exec.Command("docker", append([]string{"-H", e.host}, args...)...)
}

func (e *ownEngine) start() {
	e.t.Helper()
	// A killed engine's containerd may stay a zombie, which the next one takes for a living one.
	for _, name := range []string{"containerd.pid", "containerd.sock"} {
		_ = os.Remove(filepath.Join(e.dir, "exec", "containerd", name))
	}
	cmd := exec.Command("dockerd", append([]string{
		"--data-root", e.dir + "/data", "--exec-root", e.dir + "/exec",
		"--pidfile", e.dir + "/pid", "--host", e.host, "--bridge=none", "--iptables=false",
	}, e.flags...)...)
	e.kind.Wrap(cmd)
	// In the host's network it would delete docker0.
	if os.Getenv(isolatedVariable) == "" {
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
	}
	e.proc = startProcess(e.t, cmd, e.dir+"/log")
	poll(e.t, "the test's own engine answers", func() bool { return e.docker("version").Run() == nil })
}

func (e *ownEngine) end(sig syscall.Signal) { stopProcess(e.t, e.proc, sig) }

func (e *ownEngine) remove() {
	if out, err := e.docker("ps", "-aq").Output(); err == nil && len(out) > 0 {
		_ = e.docker(append([]string{"rm", "-f"}, strings.Fields(string(out))...)...).Run()
	}
	e.end(syscall.SIGTERM)
	if e.t.Failed() {
		e.t.Logf("dockerd:\n%s", launch.Tail(e.dir+"/log", 20_000))
	}
	_ = exec.Command("sh", "-c", `awk -v d="$0/" 'index($2, d) == 1 { print $2 }' /proc/self/mounts | sort -r | xargs -r umount -l`, e.dir).Run()
	if err := os.RemoveAll(e.dir); err != nil {
		e.t.Error(err)
	}
}

// TestE2EEngineLost: a step whose command dies with the engine is not the one that has
// failed, whether the engine crashes or is restarted in an orderly way.
func TestE2EEngineLost(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	for name, tt := range map[string]struct {
		flags   []string
		signal  syscall.Signal
		command string
	}{
		"killed in a build": {[]string{"--live-restore"}, syscall.SIGKILL, `
    printf 'FROM ` + busybox + `\nARG N\nRUN echo "begun $N" && { test "$N" -gt 1 || sleep 600; }\n' > Dockerfile
    docker build --network none --build-arg N=$SLIPWAY_ATTEMPT -t built .
`},
		"restarted in a run": {nil, syscall.SIGTERM, `
    docker run --rm --network none --stop-timeout 1 -e N=$SLIPWAY_ATTEMPT ` + busybox + ` sh -c 'echo "begun $N"; test "$N" -gt 1 || sleep 600'
`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := startEngine(t, busybox, tt.flags...)
			f := startFleet(t, withEnv("DOCKER_HOST="+e.host))
			// Under load, the restart can outlast the two retries of the default rule.
			r := f.submit("timeout: 5m\nsteps:\n- id: cut\n  checkout: false\n  executor: process\n  docker: host\n" +
				"  retry: { on: [docker_restarted], limit: 5 }\n  run: |" + tt.command)
			f.eventually("the command is in the middle", func() bool {
				s := f.show(r.ID).step(t, "cut")
				return s.State == "running" && strings.Contains(f.rawLog(r.ID+"/cut"), "begun 1")
			})
			e.end(tt.signal)
			e.start()
			r = f.wait(r.ID)
			r.ends(t, 0, "cut=passed")
			// A retry that starts before the engine is back is lost for the same reason.
			tries := r.step(t, "cut").Attempts
			if len(tries) < 2 {
				t.Fatalf("attempts %+v\n%s", tries, f.allLogs(r))
			}
			for _, lost := range tries[:len(tries)-1] {
				if lost.Reason != "docker_restarted" {
					t.Errorf("attempt %+v\n%s", lost, f.allLogs(r))
				}
			}
		})
	}
}

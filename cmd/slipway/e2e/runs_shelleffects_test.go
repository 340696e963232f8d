//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// publisher is a finished step that counts its executions outside its workspace.
type publisher struct {
	f         *fleet
	ref, file string
}

// runPublisher runs a workflow in which PUBLISH stands for the keys of that step, and then for the rest of its script.
func (f *fleet) runPublisher(workflow, then string) publisher {
	file := filepath.Join(f.t.TempDir(), "published")
	r := f.run(strings.ReplaceAll(workflow, "PUBLISH", `id: s, executor: process, run: "printf x >>`+file+`; `+then+`"`))
	return publisher{f: f, ref: r.ID + "/s", file: file}
}

func (p publisher) ranTimes(want int) {
	p.f.t.Helper()
	got, err := os.ReadFile(p.file)
	if err != nil || len(got) != want {
		p.f.t.Fatalf("the command has run %d times, want %d (%v)", len(got), want, err)
	}
}

func TestE2EDebugRunAsks(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	t.Run("script", func(t *testing.T) {
		f := f.inSubtest(t)
		audited := func(res result, want string) string {
			run := f.debugRunIn(res.stderr).ID
			entry := f.must("audit", "ls", "--run", run, "--action", "step.shell", "-o", "json").stdout
			if !strings.Contains(entry, want) {
				t.Errorf("the audit entry lacks %q: %s", want, entry)
			}
			return run
		}
		f.feed("some-value", "secret", "set", "GONE")
		s := f.runPublisher(`steps: [{ PUBLISH, secrets: [GONE] }]`, "exit 1")
		f.must("secret", "rm", "GONE", "--yes")
		res := f.inStep(s.ref, "echo inside", "inside\n")
		s.ranTimes(1)
		audited(res, "command did not run")
		forced := audited(f.inStep(s.ref, "", "", "--run"), "command ran first")
		s.ranTimes(2)
		f.inStep(forced+"/s", "", "", "--yes", "--quiet").ends(t, 0, "without running the step's command", "lacks secret GONE", "--run")
		f.code(2, []string{"exclude each other"}, "step", "shell", s.ref, "--run", "--no-run")
		s.ranTimes(2)
	})
	for name, c := range map[string]struct {
		workflow, then, concern string
		keys                    []string
		times                   int
	}{
		"yes":     {`{ concurrency: prod, steps: [{ PUBLISH }] }`, "exit 1", "has a concurrency group", []string{"y", "Enter"}, 2},
		"default": {`steps: [{ PUBLISH }]`, "true", "has already passed", []string{"Enter"}, 1},
		"Ctrl-D":  {`{ steps: [{ executor: process, run: "true" }], finally: [{ PUBLISH }] }`, "exit 1", "is in finally", []string{"C-d"}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			f := f.inSubtest(t)
			s := f.runPublisher(c.workflow, c.then)
			p := f.inTmux("step", "shell", s.ref)
			p.await(c.concern + "\nRun its command before the shell opens? [y/N]")
			p.tmux(append([]string{"send-keys"}, c.keys...)...)
			p.enter("exit 7", "slipway exited with 7")
			s.ranTimes(c.times)
		})
	}
}

// The CLI closes its session before it exits, and the run's slot does not wait for the session to expire.
func TestE2EDebugRunEndsWithItsClient(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	s := f.runPublisher(`steps: [{ PUBLISH }]`, "exit 1")
	for _, sig := range []syscall.Signal{syscall.SIGPIPE, syscall.SIGHUP} {
		var stderr strings.Builder
		cmd := f.command("step", "shell", s.ref, "--", "sh", "-c", "while echo x; do sleep 0.1; done")
		cmd.Stderr = &stderr
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err == nil {
			_, err = out.Read(make([]byte, 1))
		}
		if err != nil {
			t.Fatal(err)
		}
		if sig == syscall.SIGPIPE {
			_ = out.Close()
		} else {
			_ = cmd.Process.Signal(sig)
		}
		err = cmd.Wait()
		if cmd.ProcessState.ExitCode() != 128+int(sig) {
			t.Fatalf("after %s, the CLI has ended with %v: %s", sig, err, &stderr)
		}
		f.debugRunIn(stderr.String())
	}
	f.nothingLeft()
}

func TestE2EDebugRunLeavesNothing(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	f := startFleet(t)
	t.Cleanup(func() { f.stop() }) // which stops the engines
	repo := "debug-" + id.New()
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", repo, repo+":extra").Run() })
	r := f.passes(withStepImages(`
steps:
  - id: host
    executor: process
    docker: host
    env: { R: ` + repo + ` }
    run: printf 'FROM $BUSYBOX\nLABEL %s=%s\n' $R $(cat /proc/sys/kernel/random/uuid) | docker build -q -t $R -
  - { id: private, executor: process, docker: private, run: "true" }
`))
	host := func() string {
		engines, _ := filepath.Glob(filepath.Join(f.path("data"), "agent/engines/*/data"))
		if len(engines) == 0 {
			t.Fatal("the tenant's engine has no data")
		}
		images := strings.Split(docker(t, "images", "--filter", "label="+repo, "--format", "{{.Tag}} {{.ID}}"), "\n")
		slices.Sort(images) // the names of one image have no order
		return strings.Join(append(images, engines...), "\n")
	}
	before := host()
	for step, script := range map[string]string{
		"host":    "docker tag $R $R:extra; docker network create $R; docker run -d --network $R -v $R:/v $R sleep 3600",
		"private": "docker volume create left",
	} {
		res := f.inStep(r.ID+"/"+step, "set -e; exec >/dev/null; setsid sleep 3600 & "+script, "")
		res.ends(t, 0, "the step passed")
		f.debugRunIn(res.stderr)
	}
	f.nothingLeft()
	after := host()
	if after != before {
		t.Errorf("the host has\n%s\nand had\n%s", after, before)
	}
}

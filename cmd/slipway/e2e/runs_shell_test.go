//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/kballard/go-shellquote"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// pane is a command of the CLI in a tmux server of its own.
type pane struct {
	f   *fleet
	dir string
}

func (f *fleet) inTmux(args ...string) pane {
	needs.Program(f.t, "tmux")
	p := pane{f: f, dir: f.t.TempDir()}
	line := shellquote.Join(append([]string{f.bin}, args...)...)
	p.tmux("new-session", "-d", "-x", "120", "-y", "40", line+`; echo "slipway exited with $?"; exec cat`)
	f.t.Cleanup(func() {
		f.t.Log(strings.TrimSpace(p.screen()))
		p.tmux("kill-server")
	})
	return p
}

func (p pane) tmux(args ...string) string {
	p.f.t.Helper()
	cmd := exec.Command("tmux", append([]string{"-S", "socket", "-f", "/dev/null"}, args...)...)
	cmd.Dir = p.dir
	cmd.Env = append(p.f.command().Env, "SHELL=/bin/sh")
	out, err := cmd.CombinedOutput()
	if err != nil {
		p.f.t.Fatalf("tmux %v: %v: %s", args, err, out)
	}
	return string(out)
}

func (p pane) screen() string { return p.tmux("capture-pane", "-p", "-J", "-S", "-") }

func (p pane) await(text string) {
	p.f.t.Helper()
	p.f.eventually("the terminal shows "+text, func() bool { return strings.Contains(p.screen(), text) })
}

// enter types a line, and waits for a text.
func (p pane) enter(line, want string) {
	p.f.t.Helper()
	p.tmux("send-keys", line, "Enter")
	p.await(want)
}

// resizeAndExit checks the terminal's size before and after a change, and the shell's exit code.
func (p pane) resizeAndExit() {
	p.f.t.Helper()
	const awaitSize = `until [ "$(stty size)" = "%s" ]; do sleep 0.1; done; echo size $(stty size)`
	p.enter(fmt.Sprintf(awaitSize, "40 120"), "size 40 120")
	p.tmux("resize-window", "-x", "130", "-y", "50")
	p.enter(fmt.Sprintf(awaitSize, "50 130"), "size 50 130")
	p.enter("exit 7", "slipway exited with 7")
}

// inStep pipes a script to a step's shell, and checks its standard output.
func (f *fleet) inStep(ref, script, want string, flags ...string) result {
	f.t.Helper()
	cmd := f.command(append([]string{"step", "shell", ref}, flags...)...)
	cmd.Stdin = strings.NewReader(script)
	res := f.finish(cmd)
	if res.stdout != want {
		f.t.Errorf("want the output %.200q: %.3000s", want, res)
	}
	return res
}

// debugRunIn waits for the end of the debug run that the CLI's output names.
func (f *fleet) debugRunIn(output string) *runJSON {
	f.t.Helper()
	_, rest, _ := strings.Cut(output, "debug run ")
	id, _, _ := strings.Cut(rest, " ")
	return f.wait(id)
}

const failsWithServiceAndInput = `
defaults: { image: "$BUSYBOX", pull: never, retry: [] }
steps:
  - id: build
    outputs: [version]
    artifacts: [app/expected]
    run: mkdir app; echo 42 >app/expected; echo version=1.2 >>$SLIPWAY_REPORT_DIR/outputs
  - id: test
    inputs: [build]
    workdir: app
    env: { VERSION: "${{ steps.build.outputs.version }}" }
    services: { db: { image: "$BUSYBOX", pull: never, command: [sh, -c, 'echo 41 >/tmp/index.html; exec httpd -f -h /tmp'], ready: { tcp: 80 } } }
    run: wget -qO got db; echo "version $VERSION got $(cat got), want $(cat expected)"; cmp -s got expected
`

// A failure is reproduced in a terminal after its host has gone and its run is archived.
func TestE2EDebugRun(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t, failpoints(t), noDocker(), withEnv("SLIPWAY_TEST_RETENTION=1s"))
	first := f.dockerHost("h1")
	r := f.run(withStepImages(failsWithServiceAndInput))
	r.ends(t, 1, "build=passed test=failed(exit_code)")
	f.must("agent", "drain", "h1")
	first.end(syscall.SIGTERM)
	f.eventually("the run is archived", func() bool { return strings.Contains(f.must("cluster", "log").stdout, "run.archive") })

	p := f.inTmux("step", "shell", r.ID+"/test")
	p.await("waiting: ")
	f.dockerHost("h2")
	p.await("version 1.2 got 41, want 42\nslipway: the step failed: exit code 1\n")
	p.enter("echo $(cat got expected; wget -qO- db) $STEP_BUILD_VERSION ${PWD##*/}", "41 42 41 1.2 app")
	p.resizeAndExit()
	debug := f.debugRunIn(p.screen())
	if debug.State != "canceled" {
		t.Errorf("the debug run is %s", debug.State)
	}
	for _, args := range [][]string{{"step", "retry", debug.ID + "/test"}, {"step", "skip", debug.ID + "/test", "-m", "why not"}} {
		res := f.do(args...)
		if res.code == 0 || !strings.Contains(res.stderr, "it is a debug run") {
			t.Errorf("a debug run was changed: %s", res)
		}
	}
	f.inStep("latest/test", "ls", "expected\n", "--no-run")
}

func TestE2EStepShell(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	f := startFleet(t)
	t.Cleanup(func() { f.stop() }) // which stops the engines
	f.feed("plain-value", "secret", "set", "PLAIN")
	image := `image: "` + busybox + `"`
	for name, keys := range map[string]string{"process": "executor: process", "container": image, "private": image + ", docker: private"} {
		t.Run(name, func(t *testing.T) { shellInLiveStep(t, f.inSubtest(t), keys) })
	}
	t.Run("saves nothing", func(t *testing.T) { debugRunSavesNothing(t, f.inSubtest(t)) })
	for name, keys := range map[string]string{"process": "executor: process", "container": image} {
		t.Run("failed script in a "+name, func(t *testing.T) { shellAfterFailedScript(t, f.inSubtest(t), keys) })
	}
	t.Run("cancel signal", func(t *testing.T) { debugRunHonorsCancel(t, f.inSubtest(t)) })
	t.Run("credentials", func(t *testing.T) {
		f := f.inSubtest(t)
		r := f.run(`steps: [{ id: s, executor: process, secrets: [PLAIN], id_tokens: { TOKEN: vault }, run: "true" }]`)
		f.must("step", "retry", r.ID+"/s", "--env", "GIVEN=given-value", "--follow")
		res := f.inStep(r.ID+"/s", "echo $PLAIN $GIVEN $TOKEN", "plain-value given-value\n")
		res.ends(t, 0, "lacks ID token TOKEN")
		var shown json.RawMessage
		err := f.api().call("WorkflowService/GetRunWorkflow", map[string]any{"run": f.debugRunIn(res.stderr).ID}, &shown)
		if err != nil || strings.Contains(string(shown), "given-value") {
			t.Errorf("the debug run's workflow is %s: %v", shown, err)
		}
	})
	t.Run("shard", func(t *testing.T) {
		f := f.inSubtest(t)
		r := f.passes(`steps: [{ id: s, executor: process, shards: 2, run: "slipway step split a b c d >share 2>/dev/null; cat share" }]`)
		for _, s := range r.Steps {
			ref := r.ID + "/" + s.ID
			res := f.inStep(ref, "cat share", f.rawLog(ref))
			f.must("tests", f.debugRunIn(res.stderr).ID)
		}
		unplanned := f.passes(`steps: [{ id: s, executor: process, shards: 2, run: "true" }]`)
		f.inStep(unplanned.ID+"/s-1", "slipway step split a b | wc -l", "1\n")
	})
	t.Run("no shell", func(t *testing.T) {
		f := f.inSubtest(t)
		r := f.run(`steps: [{ id: s, ` + image + `, run: "rm -f /bin/sh /usr/bin/sh" }]`)
		f.code(127, []string{"neither bash nor sh", "after --"}, "step", "shell", r.ID+"/s")
	})
	t.Run("hanging command", func(t *testing.T) {
		f := f.inSubtest(t)
		r := f.submit(`steps: [{ id: s, executor: process, run: "echo hanging; sleep 3600" }]`)
		f.awaitLog(r.ID+"/s", "hanging")
		live := f.inTmux("step", "shell", r.ID+"/s")
		live.enter("echo $((6*7))th", "42th")
		f.must("runs", "cancel", r.ID)
		live.await("slipway exited with")
		f.wait(r.ID)
		p := f.inTmux("step", "shell", r.ID+"/s")
		p.await("hanging\n")
		p.tmux("send-keys", "C-c")
		p.await("the step was stopped: interrupted")
		p.resizeAndExit()
	})
	f.eventually("the debug runs have ended", func() bool { return len(f.journalled()) == 0 })
	f.nothingLeft()
}

func shellInLiveStep(t *testing.T, f *fleet, keys string) {
	const describe = `{ id; pwd; cat /proc/self/cgroup; readlink /proc/self/ns/net; env | grep -v -e ^_= -e ^SHLVL= | sort; }`
	r := f.submit(`steps: [{ id: s, ` + keys + `, secrets: [PLAIN], resources: { memory: 256Mi },
  run: '` + describe + ` >own; touch ready; until [ -e go ]; do sleep 0.1; done' }]`)
	ref := r.ID + "/s"
	script := "until [ -e ready ]; do sleep 0.1; done; " + describe + " | diff own -; echo $PLAIN; echo problem >&2; exit 3"
	f.inStep(ref, script, "plain-value\n", "--", "sh").ends(t, 3, "problem")
	large := strings.Repeat("\x00\xff\r\n", 1<<20)
	f.inStep(ref, large, large, "--", "cat").ends(t, 0)
	f.code(127, []string{`cannot find "absent"`}, "step", "shell", ref, "--", "absent")
	f.do("step", "shell", ref, "--", "touch", "go") // the step may end before the command's exit is known
	f.wait(r.ID).ends(t, 0, "s=passed")
	shown := f.must("runs", "show", r.ID).stdout
	audit := f.must("audit", "ls", "--run", r.ID, "--action", "step.shell", "-o", "json").stdout
	if !strings.Contains(shown, "opened a shell in step s") || !strings.Contains(audit, "touch go") {
		t.Errorf("the shell is not on record:\n%s\n%s", shown, audit)
	}
	if !strings.Contains(shown, "passed (altered)") {
		t.Errorf("the run is shown as a plain pass:\n%s", shown)
	}
	f.inStep(ref, "ls; echo $PLAIN", "plain-value\n", "--no-run")
}

func shellAfterFailedScript(t *testing.T, f *fleet, keys string) {
	r := f.run(`
defaults: { ` + keys + ` }
steps:
  - id: script
    secrets: [PLAIN]
    run: |
      trap 'cd /' EXIT
      mkdir app; cd app
      printf '#!/bin/sh\necho ${PWD##*/} $LOGIN $1; exit 1' >check; chmod +x check
      export PATH=$PWD:$PATH LOGIN=user:$PLAIN
      suite=unit
      check $suite
  - { id: reports, needs: [], run: "echo FAILURE >$SLIPWAY_REPORT_DIR/complete" }
  - { id: silent, needs: [], completion: report, run: "true" }
`)
	f.inStep(r.ID+"/script", "check $suite; grep -rls $LOGIN .. $SLIPWAY_REPORT_DIR $TMPDIR", "app user:plain-value unit\n")
	f.inStep(r.ID+"/script", "", "app user:plain-value\n", "--", "check")
	f.inStep(r.ID+"/reports", "echo open", "open\n").ends(t, 0, "the step failed: the step reported a failure")
	f.inStep(r.ID+"/silent", "echo open", "open\n").ends(t, 0, "the step failed: the step ended without a final report")
}

// The clean-up takes longer than a shell may after its hang-up.
func debugRunHonorsCancel(t *testing.T, f *fleet) {
	record := f.path("cleaned")
	r := f.submit(`steps: [{ id: s, executor: process, cancel: { signal: SIGINT, grace: 1m },
  run: "trap 'sleep 3; echo done >>` + record + `; exit' INT; sh -c 'echo hanging; exec sleep 3600'" }]`)
	f.awaitLog(r.ID+"/s", "hanging")
	f.must("runs", "cancel", r.ID)
	f.wait(r.ID)
	p := f.inTmux("step", "shell", r.ID+"/s")
	p.await("hanging\n")
	p.tmux("send-keys", "C-c")
	p.await("the step was stopped")
	p.enter("echo cleaned $(wc -l <"+record+"); exit", "cleaned 1")
	f.debugRunIn(p.screen())
	data, err := os.ReadFile(record)
	if string(data) != "done\ndone\n" {
		t.Errorf("the clean-ups wrote %q: %v", data, err)
	}
}

func debugRunSavesNothing(t *testing.T, f *fleet) {
	const counts = `steps: [{ id: s, executor: process, cache: { path: c, key: counts, remote: true }, run: "echo run >>c/f; cat c/f" }]`
	r := f.passes(counts)
	res := f.inStep(r.ID+"/s", "cat c/f; echo shell >>c/f; echo 'steps: [{ id: more, run: x }]' | slipway step upload", "run\nrun\n")
	debug := f.debugRunIn(res.stderr)
	if debug.State != "canceled" || len(debug.Steps) != 1 {
		t.Errorf("the debug run is %s: %s", debug.State, debug.states())
	}
	log := f.rawLog(f.passes(counts).ID + "/s")
	if log != "run\nrun\n" {
		t.Errorf("the next run finds %q in its cache", log)
	}

	reusable := `steps: [{ id: s, image: "` + busybox + `", skip_if_passed: true, run: "until [ -e go ]; do sleep 0.1; done" }]`
	for range 2 { // the second run would finish without a shell if it reused the first
		r = f.submit(reusable)
		f.do("step", "shell", r.ID+"/s", "--", "touch", "go")
		f.wait(r.ID).ends(t, 0, "s=passed")
		f.eventually("the result is discarded", func() bool {
			return strings.Contains(f.must("step", "why", r.ID+"/s").stdout, "a user opened a shell")
		})
	}
}

func TestE2EStepShellThroughEachCoordinator(t *testing.T) {
	t.Parallel()
	c := newCouncil(t)
	seats := []*seat{c.add("z1", 3), c.add("z2", 3), c.add("z3", 3)}
	for _, s := range seats {
		s.ready()
	}
	c.agreed(seats, 3, 3)
	f := c.fleet(seats[0])
	t.Cleanup(f.sweep)
	token := strings.TrimSpace(f.must("agent", "token", "create", "--quiet").stdout)
	f.must("agent", "join", seats[0].NodeAddr, "--token", token, "--data", f.path("h1"))
	f.host("h1", f.path("h1"), true)
	r := f.passes(`steps: [{ id: s, executor: process, run: "echo made >file" }]`)
	for _, s := range seats {
		through := c.fleet(s)
		through.wait(r.ID)
		res := through.inStep(r.ID+"/s", "cat file; exit 5", "made\n")
		res.ends(t, 5)
		through.debugRunIn(res.stderr)
	}
}

//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// shortTimes gives a fleet of failpoints the short times of a test: an agent fences
// itself after 2 s, with 0.5 s of grace, and is called lost after 8 s.
func shortTimes() option {
	return func(f *fleet) { f.env = append(f.env, "SLIPWAY_TEST_TIMES=short") }
}

// undying is a step that notes, every 50 ms, that its attempt is alive; it is deaf to
// SIGTERM, as is the daemon beside it that does the same.
const undying = `
steps:
- id: s
  %[1]s
  on_disconnect: %[2]s
  retry: [{ on: [agent_lost, self_fenced], limit: 2, backoff: 50ms }]
  run: |
    trap '' TERM
    cd %[3]s
    [ "$SLIPWAY_ATTEMPT" = 1 ] || { cut -d ' ' -f 1 /proc/uptime > 2; exit 0; }
    setsid sh -c "trap '' TERM; while :; do cut -d ' ' -f 1 /proc/uptime >> daemon; sleep 0.05; done" &
    while :; do cut -d ' ' -f 1 /proc/uptime >> 1; sleep 0.05; done
`

// lastMark reads the last of the uptimes that a process has noted.
func lastMark(t *testing.T, path string) float64 {
	t.Helper()
	raw, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Fields(string(raw))
	if len(lines) == 0 {
		t.Fatalf("%s is empty", path)
	}
	at, err := strconv.ParseFloat(lines[len(lines)-1], 64)
	if err != nil {
		t.Fatal(err)
	}
	return at
}

// uptime is the clock of the marks, in seconds.
func uptime(t *testing.T) float64 {
	t.Helper()
	raw, err := os.ReadFile("/proc/uptime")
	if err != nil {
		t.Fatal(err)
	}
	var up float64
	if _, err := fmt.Sscan(string(raw), &up); err != nil {
		t.Fatal(err)
	}
	return up
}

// TestE2EFencedWhileStopped stops the whole fleet in its tracks: a step that must
// not run alone is ended by its init all the same, and its second attempt begins
// only after the first one's last sign of life.
//
//test:suite e2e core
func TestE2EFencedWhileStopped(t *testing.T) {
	t.Parallel()
	for executor, step := range map[string]string{
		"process": "executor: process",
		"docker":  "image: \"slipway-test/busybox:latest\"\n  pull: never",
	} {
		t.Run(executor, func(t *testing.T) {
			t.Parallel()
			opts := []option{noDocker(), failpoints(t), shortTimes()}
			if executor == "docker" {
				needs.Image(t, "slipway-test/busybox:latest")
				opts = opts[1:]
			}
			f := startFleet(t, opts...)
			dir := f.path("marks")
			if executor == "docker" {
				dir = "$SLIPWAY_REPORT_DIR" // which both sides see
			} else if err := os.Mkdir(dir, 0o777); err != nil {
				t.Fatal(err)
			}
			r := f.submit("timeout: 5m\n" + fmt.Sprintf(undying, step, "stop", dir))
			if executor == "docker" {
				dir = f.reportDir(r)
			}
			f.eventually("the step is alive", func() bool {
				// It is made empty, and written to after that.
				a, first := os.Stat(filepath.Join(dir, "daemon"))
				b, second := os.Stat(filepath.Join(dir, "1"))
				return first == nil && second == nil && a.Size() > 0 && b.Size() > 0
			})
			if err := f.proc.Signal(syscall.SIGSTOP); err != nil {
				t.Fatal(err)
			}
			stopped := uptime(t)
			var last float64
			f.eventually("the step is dead", func() bool {
				last = max(lastMark(t, filepath.Join(dir, "1")), lastMark(t, filepath.Join(dir, "daemon")))
				return uptime(t) > last+1.5
			})
			t.Logf("the fleet stood still; the step's last sign came %.2f s after (lease 2 s from the last heartbeat, grace 0.5 s)", last-stopped)
			if last-stopped > 8 {
				t.Errorf("the step ran on for %.2f s, it would have been called lost after 8", last-stopped)
			}
			if err := f.proc.Signal(syscall.SIGCONT); err != nil {
				t.Fatal(err)
			}
			r = f.wait(r.ID)
			r.ends(t, 0, "s=passed")
			a := r.step(t, "s").Attempts
			if len(a) != 2 || a[0].State != "lost" || a[0].Reason != "self_fenced" {
				t.Fatalf("attempts %+v, want a lost one (self_fenced) and another", a)
			}
			if executor == "process" {
				if second := lastMark(t, filepath.Join(dir, "2")); second <= last {
					t.Errorf("the second attempt began at %.2f, the first one's last sign came at %.2f", second, last)
				}
			}
			f.nothingLeft()
		})
	}
}

// reportDir is the report folder of the one attempt of a run on the host.
func (f *fleet) reportDir(r *runJSON) string {
	f.t.Helper()
	dir := ""
	f.eventually("the attempt has a folder", func() bool {
		found, err := filepath.Glob(filepath.Join(f.DataDir, "agent", "attempts", "*", "report"))
		if err == nil && len(found) == 1 {
			dir = found[0]
		}
		return dir != ""
	})
	return dir
}

// TestE2EKeptWhileStopped: any other step does not notice.
func TestE2EKeptWhileStopped(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker(), failpoints(t), shortTimes())
	gate := f.path("go")
	r := f.submit(slowStep(gate))
	f.awaitLog(r.ID+"/slow", "up")
	if err := f.proc.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	<-time.After(4 * time.Second) // beyond the lease that it has not
	f.lift(gate)
	if err := f.proc.Signal(syscall.SIGCONT); err != nil {
		t.Fatal(err)
	}
	r = f.wait(r.ID)
	r.ends(t, 1, "slow=failed(exit_code)")
	if r.tries() != "slow=1" || f.rawLog(r.ID+"/slow") != slowLog() {
		t.Errorf("attempts %s, log\n%s", r.tries(), f.rawLog(r.ID+"/slow"))
	}
}

// TestE2EHostReboot: with another boot id nothing of before runs; its steps are
// lost at once and tried again.
func TestE2EHostReboot(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker(), failpoints(t))
	r := f.submit(head + `
steps:
- { id: again, needs: [], run: 'echo up; test "$SLIPWAY_ATTEMPT" -gt 1 || sleep 600' , retry: [{ on: [agent_lost], limit: 1, backoff: 50ms, agent: any }] }
- { id: never, needs: [], run: 'echo up; sleep 600', retry: [] }
- { id: waits, needs: [], run: 'test -e ` + f.path("go") + `', queue: nobody }
`)
	for _, id := range []string{"again", "never"} {
		f.awaitLog(r.ID+"/"+id, "up")
	}
	f.kill()
	f.env = append(f.env, "SLIPWAY_TEST_BOOT_ID=another-boot")
	ready := f.readyIn()
	registered := time.Now()
	f.eventually("the second attempt has run", func() bool { return f.show(r.ID).step(t, "again").State == "passed" })
	took := time.Since(registered)
	t.Logf("ready after %s; the second attempt has run %s after the agent registered", ready, took.Round(time.Millisecond))
	f.must("step", "skip", r.ID+"/waits", "-m", "no such queue")
	r = f.wait(r.ID)
	r.ends(t, 9, "again=passed never=lost(agent_lost) waits=skipped(skipped_by_user)")
	if a := r.step(t, "again").Attempts; len(a) != 2 || a[0].State != "lost" || a[0].Reason != "agent_lost" || !strings.Contains(a[0].Message, "restarted") {
		t.Errorf("attempts %+v", a)
	}
	f.nothingLeft()
}

// TestE2EFencedChildren kills the agent for good: what a step that must not run alone has
// started through its Docker socket ends with it, before another attempt may begin.
func TestE2EFencedChildren(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	needTools(t)
	f := startFleet(t, failpoints(t), shortTimes())
	r := f.submit(fmt.Sprintf(`
timeout: 5m
steps:
- id: s
  image: %q
  pull: never
  checkout: false
  docker: host
  on_disconnect: stop
  retry: []
  run: |
    docker run -d --restart always %s sh -c "trap '' TERM; while :; do sleep 1; done"
    echo "it is there"
    sleep 600
`, toolsImage, busybox))
	f.awaitLog(r.ID+"/s", "it is there")
	attempt := f.show(r.ID).step(t, "s").last(t).ID
	running := func() int {
		return len(strings.Fields(docker(t, "ps", "-q", "--filter", "label=io.slipway.attempt="+attempt)))
	}
	if n := running(); n != 2 {
		t.Fatalf("%d containers of the attempt run, want the step's and its child", n)
	}
	f.kill()
	killed := time.Now()
	f.eventually("nothing of it runs", func() bool { return running() == 0 })
	took := time.Since(killed)
	t.Logf("nothing ran %s after the kill (lease 2 s from the last heartbeat, grace 0.5 s)", took.Round(time.Millisecond))
	f.restart()
	f.wait(r.ID)
	f.nothingLeft()
}

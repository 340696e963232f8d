//go:build unix

package launch

import (
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

func start(t *testing.T, log, script string) *Process {
	t.Helper()
	p, err := Start(exec.Command("sh", "-c", script), log)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Kill)
	return p
}

func TestRestartKeepsTheLogAndReadsTheNewAnnouncement(t *testing.T) {
	log := filepath.Join(t.TempDir(), "server.log")
	for _, name := range []string{"first", "second"} {
		p := start(t, log, `trap 'exit 3' TERM; echo `+name+` >&2; echo '"`+name+`"'; while :; do sleep 0.05; done`)
		var got string
		if err := p.Ready(time.Minute, &got); err != nil || got != name {
			t.Fatalf("Ready: %q, %v", got, err)
		}
		if code, err := p.Stop(syscall.SIGTERM, time.Minute); code != 3 || err != nil {
			t.Errorf("Stop: %d, %v", code, err)
		}
	}
	if got := Tail(log, 100); got != "first\nsecond\n" {
		t.Errorf("log: %q", got)
	}
}

func TestEarlyExitReportsTheLog(t *testing.T) {
	p := start(t, filepath.Join(t.TempDir(), "server.log"), "echo port $((40+2)) is in use >&2; exit 1")
	if err := p.Ready(time.Minute, new(any)); err == nil || !strings.Contains(err.Error(), "port 42 is in use") {
		t.Errorf("Ready: %v", err)
	}
}

func TestWaitKillsAfterTheTimeout(t *testing.T) {
	p := start(t, filepath.Join(t.TempDir(), "server.log"), "exec sleep 600")
	if _, err := p.Wait(time.Millisecond); err == nil || !p.Exited() {
		t.Errorf("Wait: %v, exited: %t", err, p.Exited())
	}
}

func TestCrashIsFoundAfterARestart(t *testing.T) {
	log := filepath.Join(t.TempDir(), "server.log")
	for _, step := range []struct {
		line    string
		crashed bool
	}{{"no panic: all is well", false}, {"panic: planted", true}, {"ready", true}} {
		p := start(t, log, "echo "+step.line+" >&2")
		if _, err := p.Wait(time.Minute); err != nil {
			t.Fatal(err)
		}
		if err := p.Crash(); (err != nil) != step.crashed {
			t.Errorf("after %q: got %v, want a crash: %t", step.line, err, step.crashed)
		}
	}
}

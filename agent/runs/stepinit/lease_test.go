package stepinit

import (
	"bufio"
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// ignoreTermScript ignores SIGTERM, starts a daemon that does too, and prints "up".
const ignoreTermScript = `trap '' TERM; setsid sh -c "trap '' TERM; while :; do sleep 0.05; done" & echo up; while :; do sleep 0.05; done`

func lease(t *testing.T, dir string, left, grace time.Duration) {
	t.Helper()
	if err := WriteLease(dir, Lease{Boottime() + left, grace}); err != nil {
		t.Fatal(err)
	}
}

// leasedStep is a process step with a lease.
func leasedStep(t *testing.T, left, grace time.Duration, script string) string {
	t.Helper()
	dir := t.TempDir()
	lease(t, dir, left, grace)
	s := Spec{Argv: []string{"/bin/sh", "-c", script}, Env: []string{"PATH=" + os.Getenv("PATH")}, Dir: dir, Lease: dir}
	if err := WriteSpec(dir, s); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestLeaseOfProcess(t *testing.T) {
	t.Parallel()
	t.Run("renewed", func(t *testing.T) {
		t.Parallel()
		dir := leasedStep(t, 30*time.Second, time.Second, "exit 4")
		spawn(t, dir)
		if e := finish(t, dir); e.Code != 4 || e.Fenced {
			t.Errorf("exit %+v, want 4, not fenced", e)
		}
	})
	t.Run("over, deaf", func(t *testing.T) {
		t.Parallel()
		dir := leasedStep(t, 3*time.Second, 300*time.Millisecond, ignoreTermScript)
		began := Boottime()
		spawn(t, dir)
		e := finish(t, dir)
		if e.Code != 137 || !e.Fenced || e.Stopped || Boottime()-began < 3300*time.Millisecond {
			t.Errorf("exit %+v after %s, want 137, fenced, after 3.3 s", e, Boottime()-began)
		}
		t.Logf("over %s after the start, lease and grace are 3.3 s", Boottime()-began)
	})
	t.Run("over, polite", func(t *testing.T) {
		t.Parallel()
		dir := leasedStep(t, 3*time.Second, time.Minute, "trap 'echo bye; exit 0' TERM; while :; do sleep 0.05; done")
		spawn(t, dir)
		if e := finish(t, dir); e.Code != 0 || !e.Fenced {
			t.Errorf("exit %+v, want 0, fenced", e)
		}
		if _, got := readAll(t, dir, 0); !slices.Contains(strings.Split(got, "\n"), "bye") { // the shell may also report killed children
			t.Errorf("output %q", got)
		}
	})
	t.Run("over before the start", func(t *testing.T) {
		t.Parallel()
		dir := leasedStep(t, -time.Minute, time.Second, "touch ran; exec sleep 600")
		spawn(t, dir)
		if e := finish(t, dir); !e.Fenced || e.Code == 0 {
			t.Errorf("exit %+v, want fenced", e)
		}
		if _, err := os.Stat(dir + "/ran"); !os.IsNotExist(err) {
			t.Errorf("the command has run: %v", err)
		}
	})
	t.Run("missing", func(t *testing.T) {
		t.Parallel()
		dir := leasedStep(t, time.Minute, time.Second, "exit 0")
		if err := os.Remove(filepath.Join(dir, leaseFile)); err != nil {
			t.Fatal(err)
		}
		i := launch(t)
		if _, err := i.Run(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "lease") {
			t.Errorf("a step without its lease: %v", err)
		}
		if err := i.End(); err != nil {
			t.Error(err)
		}
	})
}

// A step runs while its lease is renewed, and stops when it no longer is.
func TestLeaseRenewed(t *testing.T) {
	t.Parallel()
	dir := leasedStep(t, 3*time.Second, 100*time.Millisecond, "while [ ! -e go ]; do sleep 0.05; done; exit 5")
	spawn(t, dir)
	lease(t, dir, time.Hour, time.Second)
	<-time.After(3500 * time.Millisecond) // beyond the first lease
	if err := os.WriteFile(dir+"/go", nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if e := finish(t, dir); e.Code != 5 || e.Fenced {
		t.Errorf("exit %+v, want 5", e)
	}
}

// makeAccessible lets every user reach a test directory.
func makeAccessible(t *testing.T, dir string) string {
	t.Helper()
	for _, d := range []string{dir, filepath.Dir(dir)} {
		if err := os.Chmod(d, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// A container's init enforces the lease and writes the exit record as any user, without an agent.
func TestLeaseAndRecordOfPid1(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	program := build(t)
	makeAccessible(t, filepath.Dir(program))
	for _, tt := range []struct {
		name   string
		left   time.Duration
		script string
		sig    unix.Signal
		code   int
		want   Exit
	}{
		{"exit", time.Minute, "exit 3", 0, 3, Exit{Code: 3}},
		{"its own signal", time.Minute, "kill -KILL $$", 0, 137, Exit{Code: 137, Signal: 9}},
		{"over, deaf", 3 * time.Second, ignoreTermScript, 0, 137, Exit{Code: 137, Signal: 9, Fenced: true}},
		{"over, polite", 3 * time.Second, "trap 'exit 0' TERM; while :; do sleep 0.05; done", 0, 0, Exit{Fenced: true}},
		{"over before the start", -time.Minute, "exit 0", 0, 126, Exit{Code: 126, Fenced: true, Error: `cannot start "/bin/sh": its lease expired`}},
		{"told", time.Minute, "trap 'exit 0' TERM; echo up; while :; do sleep 0.05; done", unix.SIGTERM, 0, Exit{Stopped: true}},
		{"it leaves daemons", time.Minute, "trap '' TERM HUP; setsid sleep 300 & exit 2", 0, 2, Exit{Code: 2}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			dir, record := makeAccessible(t, t.TempDir()), makeAccessible(t, t.TempDir())
			lease(t, dir, tt.left, 300*time.Millisecond)
			if err := os.Chmod(record, 0o1777); err != nil {
				t.Fatal(err)
			}
			args := Pid1{Record: record, Lease: dir, Argv: []string{"/bin/sh", "-c", tt.script}}.Args()
			cmd := exec.CommandContext(t.Context(), program, args...)
			cmd.Dir = "/"
			cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Credential: &syscall.Credential{Uid: 1234, Gid: 1234}}
			var said bytes.Buffer
			cmd.Stderr = &said
			out, err := cmd.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}
			if tt.sig != 0 {
				if line, err := bufio.NewReader(out).ReadString('\n'); line != "up\n" {
					t.Errorf("the command says %q, %v", line, err)
				}
				if err := cmd.Process.Signal(tt.sig); err != nil {
					t.Error(err)
				}
			}
			_ = cmd.Wait()
			got, ok, err := ReadExit(record)
			if code := cmd.ProcessState.ExitCode(); code != tt.code || !ok || err != nil {
				t.Errorf("ends with %d, want %d; record %t, %v; it says %s", code, tt.code, ok, err, said.String())
			}
			if got.At.IsZero() || got.MaxRSS == 0 && got.Error == "" {
				t.Errorf("record %+v", got)
			}
			got.At, got.CPU, got.MaxRSS, got.ReadBytes, got.WriteBytes = time.Time{}, 0, 0, 0, 0
			if got != tt.want {
				t.Errorf("record %+v, want %+v", got, tt.want)
			}
		})
	}
}

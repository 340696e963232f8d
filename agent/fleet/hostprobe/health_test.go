package hostprobe

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

var discard = slog.New(slog.DiscardHandler)

func background(t *testing.T, run func(context.Context) error) {
	tasks := lifecycle.NewTasks(t.Context())
	tasks.Go("test", func(ctx context.Context) { _ = run(ctx) })
	t.Cleanup(func() { tasks.Stop() })
}

func TestCheckNamesTheFirstFailureInOneLine(t *testing.T) {
	t.Parallel()
	fails := func(text string) func(context.Context) error {
		return func(context.Context) error { return errors.New(text) }
	}
	err := new(Checker).Check(t.Context(), []Probe{
		{"the disk", func(context.Context) error { return nil }},
		{"the repository", fails("fatal: no route\n\tto \xffhost\n")},
		{"the bucket", fails("refused")},
	})
	if err == nil || err.Error() != "the repository: fatal: no route to host" {
		t.Errorf("got %q", err)
	}
}

func TestCheckOutlivesAProbeThatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var c Checker
		var runs atomic.Int32
		repaired := make(chan struct{})
		probes := []Probe{{"the disk", func(context.Context) error {
			runs.Add(1)
			<-repaired
			return nil
		}}}
		began := time.Now()
		for range 3 {
			err := c.Check(t.Context(), probes)
			if err == nil || !strings.HasPrefix(err.Error(), "the disk: no response") {
				t.Errorf("got %v", err)
			}
		}
		if took := time.Since(began); took >= 45*time.Second || runs.Load() != 1 {
			t.Errorf("three checks took %s and started %d probes", took, runs.Load())
		}
		close(repaired)
		synctest.Wait()
		err := c.Check(t.Context(), probes)
		if err != nil {
			t.Errorf("after the repair: %v", err)
		}
	})
}

func TestDirectory(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := Directory(filepath.Join(dir, "not", "yet"))
	left, _ := os.ReadDir(dir)
	if err != nil || len(left) > 0 {
		t.Errorf("a missing directory gives %v and leaves %v", err, left)
	}
	file := filepath.Join(dir, "file")
	err = os.WriteFile(file, nil, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	err = Directory(file)
	if !errors.Is(err, syscall.ENOTDIR) {
		t.Errorf("a file gives %v", err)
	}
}

func TestReadOnlyDirectory(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	dir := t.TempDir()
	err := syscall.Mount("tmpfs", dir, "tmpfs", syscall.MS_RDONLY, "size=1m")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	err = Directory(dir)
	if err == nil || err.Error() != "cannot write to "+dir+": read-only file system" {
		t.Errorf("got %v", err)
	}
}

func TestDiskWatch(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		takes time.Duration
		err   error
		fault string
	}{
		"busy":      {takes: 20 * time.Second},
		"full":      {err: syscall.ENOSPC},
		"read-only": {err: syscall.EROFS, fault: "read-only"},
		"hung":      {takes: 2 * time.Minute, fault: "has not responded"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var changes atomic.Int32
				began := time.Now()
				w := NewDiskWatch("/data", func() float64 { return 0.5 }, func() { changes.Add(1) }, discard)
				w.test = func() error {
					if time.Since(began) > time.Minute {
						return nil
					}
					time.Sleep(c.takes)
					return c.err
				}
				background(t, w.Run)
				time.Sleep(40 * time.Second)
				fault := w.Fault()
				if (fault == nil) != (c.fault == "") || (fault != nil && !strings.Contains(fault.Error(), c.fault)) {
					t.Errorf("the fault is %v, want %q", fault, c.fault)
				}
				time.Sleep(2 * time.Minute)
				if w.Fault() != nil || (changes.Load() == 2) != (c.fault != "") {
					t.Errorf("after the repair: %v, with %d changes", w.Fault(), changes.Load())
				}
			})
		})
	}
}

func firstResult(t *testing.T, cfg CommandConfig) (*Command, error) {
	t.Helper()
	cfg.Changed = func() {}
	cfg.Log = discard
	cfg.Interval = time.Hour
	c := NewCommand(cfg)
	pending, _ := c.Status()
	if !pending {
		t.Error("a command that has not run counts as passed")
	}
	background(t, c.Run)
	err := c.AwaitFirst(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	_, fault := c.Status()
	return c, fault
}

func TestCommandCauses(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ script, want string }{
		"passes":             {`echo fine | grep -q "fine" && true`, ""},
		"last line":          {`echo one; echo 'no GPU' >&2; echo; exit 3`, "health_command failed (exit status 3): no GPU"},
		"silent":             {`false`, "health_command failed (exit status 1)"},
		"flood":              {`seq 200000; exit 1`, "health_command failed (exit status 1): 200000"},
		"background process": {`sleep 3 &`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			_, fault := firstResult(t, CommandConfig{Script: c.script, Timeout: time.Hour})
			got := ""
			if fault != nil {
				got = fault.Error()
			}
			if got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestCommandTimeoutKillsTheProcessGroup(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pid")
	_, fault := firstResult(t, CommandConfig{Script: `trap '' TERM; sleep 600 & echo $! >` + file + `; wait`, Timeout: time.Second})
	if fault == nil || fault.Error() != "health_command timed out after 1s" {
		t.Errorf("got %v", fault)
	}
	pid, _ := os.ReadFile(file)
	testkit.Eventually(t, "the child is gone", func() bool {
		cmdline, _ := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/cmdline")
		return !strings.HasPrefix(string(cmdline), "sleep")
	})
}

func TestCommandLeavesNoProcesses(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "pid")
	_, fault := firstResult(t, CommandConfig{Script: `sleep 600 >/dev/null 2>&1 & echo $! >` + file})
	if fault != nil {
		t.Fatal(fault)
	}
	pid, _ := os.ReadFile(file)
	testkit.Eventually(t, "the child is gone", func() bool {
		cmdline, _ := os.ReadFile("/proc/" + strings.TrimSpace(string(pid)) + "/cmdline")
		return len(cmdline) == 0
	})
}

func TestTriggerRunsTheCommandBeforeItsInterval(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "mounted")
	c, fault := firstResult(t, CommandConfig{Script: "test -d " + dir})
	if fault == nil {
		t.Fatal("the command passes")
	}
	err := os.Mkdir(dir, 0o700)
	if err != nil {
		t.Fatal(err)
	}
	c.Trigger()
	testkit.Eventually(t, "the command passes", func() bool {
		_, fault := c.Status()
		return fault == nil
	})
}

//go:build e2e

package installs

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// host is a copy of this machine with a systemd of its own, in namespaces of its
// own. All of it ends with the test.
type host struct {
	t   *testing.T
	pid string // of its first process, as seen from outside; empty once it is dead
	env []string
	die func() // as by a cut cable
}

func newHost(t *testing.T) *host {
	t.Helper()
	needs.Root(t)
	for _, program := range []string{"systemctl", "unshare", "nsenter", "apt-get"} {
		needs.Program(t, program)
	}
	dir, err := os.MkdirTemp("", "slipway-host-")
	if err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	groups := filepath.Base(dir)
	cmd := exec.Command("bash", "testdata/groups.sh", dir, groups)
	cmd.Stdout, cmd.Stderr = &log, &log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("host", func(context.Context) { _ = cmd.Wait() })
	h := &host{t: t}
	h.die = func() {
		h.pid = ""
		_ = cmd.Process.Signal(syscall.SIGKILL) // its first process dies with it, and so do all
		_ = tasks.Stop()
	}
	t.Cleanup(func() {
		if t.Failed() && h.pid != "" {
			out, _ := h.try("journalctl --no-pager -u 'slipway*' | tail -n 60; systemctl --failed --no-pager")
			t.Log(out)
		}
		h.die()
		if err := os.RemoveAll(dir); err != nil {
			t.Errorf("the host's folder stays: %v", err)
		}
		h.until("its control groups are gone", func() bool { return exec.Command("bash", "testdata/groups.sh", "-", groups).Run() == nil })
	})
	h.until("systemd is up", func() bool {
		child, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%[1]d/children", cmd.Process.Pid))
		if err != nil {
			t.Fatalf("the host did not start: %v\n%s", err, log.String())
		}
		if h.pid = strings.TrimSpace(string(child)); h.pid == "" {
			return false
		}
		// Before, it sees this machine, and what it does there would be done to that.
		if name, _ := os.ReadFile("/proc/" + h.pid + "/comm"); string(name) != "systemd\n" {
			return false
		}
		out, _ := h.try("systemctl is-system-running")
		return strings.TrimSpace(out) == "running" || strings.TrimSpace(out) == "degraded"
	})
	return h
}

func (h *host) until(what string, ok func() bool) {
	h.t.Helper()
	testkit.Within(h.t, patience, what, ok)
}

// try runs a script on the host, in /root.
func (h *host) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	cmd := h.command(ctx, "cd /root; "+script)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (h *host) command(ctx context.Context, script string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", "-t", h.pid, "--mount", "--pid", "--ipc", "--uts", "--net", "--root", "--wd",
		"bash", "-euo", "pipefail", "-c", script)
	cmd.Env = append([]string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=/root", "DEBIAN_FRONTEND=noninteractive"}, h.env...)
	cmd.WaitDelay = time.Second
	return cmd
}

// must is try that must go well.
func (h *host) must(script string) string {
	h.t.Helper()
	out, err := h.try(script)
	if err != nil {
		h.t.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return out
}

// copy puts a file of this machine onto the host.
func (h *host) copy(from, to string) {
	h.t.Helper()
	f, err := os.Open(from)
	if err != nil {
		h.t.Fatal(err)
	}
	defer f.Close()
	cmd := h.command(context.Background(), "mkdir -p $(dirname "+to+"); cat > "+to+"; chmod 755 "+to)
	cmd.Stdin = io.Reader(f)
	if out, err := cmd.CombinedOutput(); err != nil {
		h.t.Fatalf("cannot copy %s: %v\n%s", from, err, out)
	}
}

package cgroup

import (
	"context"
	"crypto/rand"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The delegate can create groups and move itself, and still cannot exceed or raise the limits.
func TestNestLimitsItsDelegate(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	const delegate = 54321
	b, err := OpenBudgets(t.Context(), "cgroupfs", rand.Text())
	if err != nil {
		t.Fatal(err)
	}
	n := b.Nest("test")
	t.Cleanup(func() {
		if err := n.Remove(context.Background()); err != nil {
			t.Error(err)
		}
	})
	if err := n.Create(t.Context(), delegate); err != nil {
		t.Fatal(err)
	}
	for _, r := range []ci.Resources{{Memory: 32 << 20, MilliCPU: 100}, {}, {Memory: 64 << 20, MilliCPU: 1500, Pids: 10}} {
		if err := n.Limit(t.Context(), r); err != nil {
			t.Fatalf("%+v: %v", r, err)
		}
	}
	cmd := exec.Command("sh", "-c", `read go
mkdir "$1/child" && echo $$ >"$1/child/cgroup.procs" && echo moved
echo max >"$1/../pids.max" || echo protected
dd if=/dev/zero of=/dev/null bs=200M count=1 || echo killed
for i in 1 2 3 4 5 6 7 8 9 10; do sleep 60 >/dev/null & done; echo forked`, "sh", n.inner("pids"))
	cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Setpgid: true, Credential: &syscall.Credential{Uid: delegate, Gid: delegate}}
	var out strings.Builder
	cmd.Stdout = &out
	release, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
	if err := n.Enter(t.Context(), cmd.Process.Pid); err != nil {
		t.Fatal(err)
	}
	release.Close()
	_ = cmd.Wait() // the shell exits when it cannot fork
	if got := strings.Join(strings.Fields(out.String()), " "); got != "moved protected killed" {
		t.Errorf("got %q", got)
	}
	if got := n.Processes(); got != 9 {
		t.Errorf("%d processes remain, want 9", got)
	}
	if _, err := os.Stat(n.inner("pids") + "/child"); err != nil {
		t.Error(err)
	}
}

//go:build e2e

package docker_test

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/fleet/disk"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// smallDisk mounts a file system of 64 MiB.
func smallDisk(t *testing.T) (dir string) {
	t.Helper()
	needs.Root(t)
	dir = t.TempDir()
	if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=64m,mode=711"); err != nil {
		t.Fatalf("cannot mount a tmpfs: %v", err)
	}
	t.Cleanup(func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Errorf("cannot unmount %s: %v", dir, err)
		}
	})
	return dir
}

// A step that fills the engine's disk exits while the disk is still full, which the supervisor
// relies on. The engine then frees the space, and the next step runs.
func TestE2EEngineDiskFull(t *testing.T) {
	t.Parallel()
	data := smallDisk(t)
	e := newEngine(t, "--data-root", data)
	cfg := pooled(1)
	cfg.Host = e2eHost(e.dir)
	r := open(t, cfg)
	warm(t, r, 1)
	keeper, err := disk.New(disk.Config{Log: slog.New(slog.DiscardHandler), Dir: t.TempDir(), Places: []disk.Place{{Name: "agent", Path: t.TempDir()}, {Name: "docker", Path: data}}})
	if err != nil {
		t.Fatal(err)
	}
	begin := time.Now()
	h := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "dd if=/dev/zero of=/fill bs=64k"})
	var out text
	if err := r.Logs(t.Context(), h, "", &out); err != nil {
		t.Error(err)
	}
	end, err := r.Wait(t.Context(), h)
	full := keeper.Full()
	t.Logf("ended after %s; %s", time.Since(begin), full)
	if err != nil || end.Code != 1 || !strings.Contains(out.String(), "No space left on device") || !strings.Contains(full, data) {
		t.Errorf("ends with %+v, %v, log %q; what is full: %q", end, err, out.String(), full)
	}

	late := ci.AttemptID("test-" + random())
	_, err = r.Prepare(t.Context(), runtime.Spec{Attempt: late, Dir: t.TempDir(), Image: runtimetest.Image, Script: "true"})
	p, isProblem := errors.AsType[*runtime.Problem](err)
	if !isProblem || p.Reason != ci.ReasonDiskFull {
		t.Errorf("another step meanwhile: %v, want disk_full", err)
	}
	begin = time.Now()
	if err := errors.Join(r.Remove(t.Context(), runtime.Handle{Attempt: late}), r.Remove(t.Context(), h)); err != nil {
		t.Fatal(err)
	}
	t.Logf("removed after %s", time.Since(begin))
	if out, end := run(t, r, runtime.Spec{Image: runtimetest.Image, Script: "echo fine > /new; cat /new"}); out != "fine\n" || end.Code != 0 {
		t.Errorf("the next step ends with %+v, log %q", end, out)
	}
}

//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// smallAgentDisk puts the agent's folder, and nothing else of the fleet, on a
// disk of so many MiB.
func smallAgentDisk(t *testing.T, mib string, at *string) option {
	t.Helper()
	needs.Root(t)
	return func(f *fleet) {
		dir, err := os.MkdirTemp("/tmp", "swd")
		if err != nil {
			t.Fatal(err)
		}
		// Before the fleet's own cleanup is registered, and so after it.
		t.Cleanup(func() { _ = os.Remove(dir) })
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+mib+"m,mode=755"); err != nil {
			t.Fatalf("cannot mount a tmpfs: %v", err)
		}
		t.Cleanup(func() {
			if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
				t.Errorf("cannot unmount %s: %v", dir, err)
			}
		})
		if err := os.MkdirAll(f.path("data"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(dir, f.path("data/agent")); err != nil {
			t.Fatal(err)
		}
		*at = dir
	}
}

// TestE2EDiskFull: a step that fills the agent's disk fails with that reason; the
// agent lives on, its journal whole. While the disk is full by somebody else's
// doing no step is taken, and each says why it waits; caches go to make room;
// with room again, work goes on.
func TestE2EDiskFull(t *testing.T) {
	t.Parallel()
	var dir string
	f := startFleet(t, noDocker(), smallAgentDisk(t, "128", &dir))
	cached := f.run(`{ timeout: 5m, defaults: { executor: process }, steps: [{ id: warm, run: "head -c 20000000 /dev/zero > c/data", cache: [{ path: c, key: big }] }] }`)
	cached.ends(t, 0, "warm=passed")
	if out := f.must("agent", "df").stdout; !strings.Contains(out, "cache") || !strings.Contains(out, "128 MiB") {
		t.Errorf("df:\n%s", out)
	}
	if out := f.must("agent", "gc", "--dry-run", "--kind", "cache").stdout; !strings.Contains(out, "default/big") ||
		!strings.Contains(out, "1 would be deleted") {
		t.Errorf("gc --dry-run:\n%s", out)
	}

	r := f.run(`{ timeout: 5m, defaults: { executor: process }, steps: [{ id: fill, run: "dd if=/dev/zero of=fill bs=1M", retry: [] }] }`)
	s := r.step(t, "fill")
	// "Was nearly full", where the cache went between the failed write and the step's end.
	if s.State != "failed" || s.Reason != "disk_full" || !strings.HasPrefix(s.Message, "exit code 1") || !strings.Contains(s.Message, "full") || !strings.Contains(s.Message, "slipway agent gc") {
		t.Errorf("fill: %s, %s, %q\n%s", s.State, s.Reason, s.Message, f.devLog())
	}
	f.run(`{ timeout: 5m, defaults: { executor: process }, steps: [{ id: next, run: "true" }] }`).ends(t, 0, "next=passed")
	t.Logf("a step that fills the disk: %s, %s; the next one passes", s.State, s.Reason)

	filler := filepath.Join(dir, "filler")
	if err := os.WriteFile(filler, make([]byte, 95<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	// News of the time when the disk was full altogether may still be on its way.
	f.eventually("the agent refuses", func() bool { return strings.Contains(f.agent().Refuses, "MiB free (limit 32.0 MiB)") })
	waiting := f.submit(`{ timeout: 5m, defaults: { executor: process }, steps: [{ id: late, run: "true" }] }`)
	f.eventually("the step says why it waits", func() bool {
		w := f.show(waiting.ID).step(t, "late").WaitReason
		return w != nil && w.Code == "agents_refuse_work" && strings.Contains(w.Message, "refuses work: the disk of ")
	})
	if out := f.must("step", "why", waiting.ID+"/late").stdout; !strings.Contains(out, "MiB free (limit 32.0 MiB)") {
		t.Errorf("step why:\n%s", out)
	}
	f.eventually("the cache went to make room", func() bool {
		found, err := filepath.Glob(filepath.Join(dir, "cache", "*"))
		return err == nil && len(found) == 0
	})
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	room := time.Now()
	f.wait(waiting.ID).ends(t, 0, "late=passed")
	t.Logf("a step that waited for room has passed %s after there was some", time.Since(room).Round(time.Millisecond))
	if broken, err := filepath.Glob(filepath.Join(dir, "journal", "*.broken")); err != nil || len(broken) > 0 {
		t.Errorf("the journal has %v, %v", broken, err)
	}
	f.eventually("the reserve is back", func() bool {
		info, err := os.Stat(filepath.Join(dir, "reserve"))
		return err == nil && info.Size() == 8<<20
	})
	f.nothingLeft()
}

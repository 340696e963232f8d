package checkout

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestReclaim(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	req := Request{Tenant: "t", Workflow: "w", Step: "s", Checkout: ci.Checkout{Disabled: true}}
	at := map[ci.AttemptID]string{}
	for _, a := range []ci.AttemptID{"live", "forgotten"} {
		req.Attempt = a
		ws, err := m.Prepare(t.Context(), req, quiet)
		if err != nil {
			t.Fatal(err)
		}
		at[a] = ws.Dir
	}
	// One that could not be deleted, and one whose deletion was cut short.
	for _, name := range []string{"undeleted", swept + "before"} {
		if err := os.MkdirAll(filepath.Join(m.cfg.Dir, "work", "t", "w", name, "bin"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := m.Reclaim(func(id ci.AttemptID) bool { return id == "live" }); err != nil {
		t.Fatal(err)
	}
	left, _ := filepath.Glob(filepath.Join(m.cfg.Dir, "work", "*", "*", "*"))
	if len(left) != 1 || left[0] != at["live"] {
		t.Errorf("left are %v, want only %s", left, at["live"])
	}
	req.Attempt = "next"
	if ws, err := m.Prepare(t.Context(), req, quiet); err != nil || ws.Dir != at["forgotten"] {
		t.Errorf("the next attempt works in %s, %v; want %s, which nobody holds any more", ws.Dir, err, at["forgotten"])
	}
}

// What a container has left as root does not keep the next step from its path.
func TestLeftByRoot(t *testing.T) {
	needs.Root(t)
	const nobody = 65534
	dir, err := os.MkdirTemp("/tmp", "checkout-") // whose parents everybody passes
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if err := os.Chown(dir, nobody, nobody); err != nil {
		t.Fatal(err)
	}
	m := New(Config{Dir: dir})
	req := Request{Tenant: "t", Workflow: "w", Step: "s", Checkout: ci.Checkout{Disabled: true}}
	last := ""
	for _, a := range []ci.AttemptID{"a", "b"} {
		req.Attempt = a
		ws, err := prepareAs(nobody, m, req)
		if err != nil {
			t.Fatal(err)
		}
		if last != "" && ws.Dir != last {
			t.Errorf("the path went from %s to %s", last, ws.Dir)
		}
		last = ws.Dir
		if left, err := os.ReadDir(ws.Dir); err != nil || len(left) > 0 {
			t.Errorf("it holds %v, %v", left, err)
		}
		write(t, filepath.Join(ws.Dir, "made", "by-root"), "x")
		m.mu.Lock()
		delete(m.taken, ws.Dir) // as a release does that cannot delete it
		m.mu.Unlock()
	}
}

// prepareAs is Prepare by a thread of another user, which ends with it.
func prepareAs(uid int, m *Manager, req Request) (ws Workspace, err error) {
	var g errgroup.Group
	g.Go(func() error {
		runtime.LockOSThread()
		if err := unix.Setfsuid(uid); err != nil {
			return err
		}
		ws, err = m.Prepare(context.Background(), req, quiet)
		return err
	})
	return ws, g.Wait()
}

package checkout

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A mirror does not get slower with each fetch, and a work tree that borrows from
// it does not notice.
func TestTidy(t *testing.T) {
	t.Parallel()
	repo, sha, _ := repository(t)
	m := New(Config{Dir: t.TempDir(), Paths: true})
	req := Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: sha}}
	ws, err := m.Prepare(t.Context(), req, quiet)
	if err != nil {
		t.Fatal(err)
	}
	for i := range 12 {
		write(t, filepath.Join(repo, "a.txt"), fmt.Sprint(i))
		req.Source.SHA = commit(t, repo)
		origin, err := m.openRemote(req)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.fetch(t.Context(), req, origin, quiet); err != nil {
			t.Fatal(err)
		}
	}
	packs := filepath.Join(ws.Mirror, "objects", "pack")
	write(t, filepath.Join(packs, "tmp_pack_torn"), "half")
	if !m.grown[ws.Mirror] {
		t.Error("nobody knows that it has grown")
	}
	if err := m.tidy(t.Context(), ws.Mirror); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(filepath.Join(packs, "*.pack")); len(left) > 4 {
		t.Errorf("%d packs", len(left))
	}
	if _, err := os.Stat(filepath.Join(packs, "tmp_pack_torn")); err == nil {
		t.Error("half a pack stays")
	}
	if refs, _ := filepath.Glob(filepath.Join(ws.Mirror, "refs", "slipway", "*")); len(refs) > 0 {
		t.Errorf("%d refs in files of their own", len(refs))
	}
	for _, dir := range []string{ws.Dir, ws.Mirror} {
		if err := m.git(t.Context(), dir, "fsck", "--connectivity-only"); err != nil {
			t.Error(err)
		}
	}
	if err := m.Release("a"); err != nil {
		t.Fatal(err)
	}
	if m.busy(ws.Mirror) {
		t.Error("in use for ever")
	}
	if err := m.Evict(strings.TrimPrefix(ws.Mirror, m.cfg.Dir+"/")); err != nil {
		t.Fatal(err)
	}
	if err := m.tidy(t.Context(), ws.Mirror); err != nil {
		t.Errorf("one that is gone: %v", err)
	}
}

// The lock of a call that was killed long ago goes, and that of one at work stays.
func TestDropLocks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	m := New(Config{Dir: dir})
	dead, live := filepath.Join(dir, "refs", "heads", "main.lock"), filepath.Join(dir, "packed-refs.lock")
	write(t, dead, "")
	write(t, live, "")
	old := time.Now().Add(-2 * m.timeout)
	if err := os.Chtimes(dead, old, old); err != nil {
		t.Fatal(err)
	}
	m.dropLocks(dir)
	if _, err := os.Stat(dead); !os.IsNotExist(err) {
		t.Errorf("the old lock is still there: %v", err)
	}
	if _, err := os.Stat(live); err != nil {
		t.Errorf("the new one is gone: %v", err)
	}
}

package checkout

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func treesOf(t *testing.T, m *Manager) map[string]Tree {
	t.Helper()
	all, err := m.Trees()
	if err != nil {
		t.Fatal(err)
	}
	out := map[string]Tree{}
	for _, tree := range all {
		out[strings.SplitN(tree.ID, "/", 2)[0]] = tree
	}
	return out
}

// A mirror stays while an attempt that borrows from it lives, also one that was
// adopted; then it may go, and the next attempt makes a new one.
func TestEvict(t *testing.T) {
	t.Parallel()
	repo, first, _ := repository(t)
	m := New(Config{Dir: t.TempDir(), Paths: true})
	req := Request{Attempt: "1", Tenant: "a", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: first}}
	ws, err := m.Prepare(t.Context(), req, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	trees := treesOf(t, m)
	mirror, work := trees["mirrors"], trees["work"]
	if !mirror.Mirror || !mirror.InUse || mirror.Bytes == 0 || mirror.Used.IsZero() || work.Mirror || !work.InUse {
		t.Fatalf("%+v", trees)
	}
	later := New(m.cfg)
	later.Adopt("1", ws)
	for _, m := range []*Manager{m, later} {
		for _, id := range []string{mirror.ID, work.ID} {
			if err := m.Evict(id); !errors.Is(err, ErrInUse) {
				t.Errorf("%s: %v", id, err)
			}
		}
	}
	if err := m.Release("1"); err != nil {
		t.Fatal(err)
	}
	if err := m.Evict(mirror.ID); err != nil {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(filepath.Join(m.cfg.Dir, "mirrors/*/*")); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
	req.Attempt = "2"
	if _, err := m.Prepare(t.Context(), req, func(string) {}); err != nil {
		t.Errorf("after the eviction: %v", err)
	}
	for _, bad := range []string{"../x", "mirrors/../../x", "journal/x", "/etc"} {
		if err := m.Evict(bad); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// A mirror is in use until the attempt ends, however long that took.
func TestUsedUntilReleased(t *testing.T) {
	t.Parallel()
	repo, first, _ := repository(t)
	m := New(Config{Dir: t.TempDir(), Paths: true})
	ws, err := m.Prepare(t.Context(), Request{Attempt: "1", Tenant: "a", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: first}}, func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	began := time.Now().Add(-2 * time.Hour)
	if err := os.Chtimes(filepath.Join(ws.Mirror, usedFile), began, began); err != nil {
		t.Fatal(err)
	}
	if err := m.Release("1"); err != nil {
		t.Fatal(err)
	}
	if rests := time.Since(treesOf(t, m)["mirrors"].Used); rests > time.Hour {
		t.Errorf("it counts as unused for %s", rests)
	}
}

// The remains of a deletion or a failed Release are unused, and can be evicted.
func TestEvictLeftovers(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	for _, dir := range []string{"work/a/w/s", "mirrors/a/x.git" + evicted, "mirrors/a/y.git.new"} {
		if err := os.MkdirAll(filepath.Join(m.cfg.Dir, dir, "sub"), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := m.Evict(dir); err != nil {
			t.Error(err)
		}
	}
	if all, err := m.Trees(); err != nil || len(all) != 0 {
		t.Errorf("left %v, %v", all, err)
	}
}

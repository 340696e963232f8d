package cache

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A volume in use stays; one that is not goes, and its key begins anew.
func TestEvict(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	spec := ci.CacheSpec{Path: "/c", Key: "k-1"}
	put(t, acquire(t, m, request("1", "a", spec)), "old")
	all, err := m.Volumes()
	if err != nil || len(all) != 1 || !all[0].InUse || all[0].Key != "k-1" || all[0].Tenant != "a" || all[0].Bytes < 3 {
		t.Fatalf("%+v, %v", all, err)
	}
	if err := m.Evict(all[0].ID); !errors.Is(err, ErrInUse) {
		t.Errorf("in use: %v", err)
	}
	m.Release("1", true)
	if all, _ = m.Volumes(); all[0].InUse {
		t.Error("still in use after the release")
	}
	// A deletion that was cut short is no obstacle.
	if err := os.MkdirAll(filepath.Join(m.cfg.Dir, all[0].ID+evicted, "data"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := m.Evict(all[0].ID); err != nil {
		t.Fatal(err)
	}
	m.Reclaim(func(ci.AttemptID) bool { return true })
	if left, _ := os.ReadDir(m.cfg.Dir); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
	if err := m.Evict(all[0].ID); err != nil {
		t.Errorf("twice: %v", err)
	}
	if got := get(acquire(t, m, request("2", "a", spec))); got != "" {
		t.Errorf("the evicted volume lives: %q", got)
	}
	for _, bad := range []string{"../x", "x" + evicted} {
		if err := m.Evict(bad); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%q: %v", bad, err)
		}
	}
}

// What is being copied for a new key is not evicted under the copy.
func TestPinnedStays(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	put(t, acquire(t, m, request("1", "a", ci.CacheSpec{Path: "/c", Key: "k-1"})), "old")
	m.Release("1", true)
	v := m.volumes()[0]
	h := m.open(v.dir)
	if err := m.Evict(filepath.Base(v.dir)); !errors.Is(err, ErrInUse) {
		t.Errorf("pinned: %v", err)
	}
	h.close()
	if err := m.Evict(filepath.Base(v.dir)); err != nil {
		t.Error(err)
	}
}

func TestSweepTakesHalfDeleted(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	put(t, acquire(t, m, request("1", "a", ci.CacheSpec{Path: "/c", Key: "k-1"})), "old")
	m.Release("1", true)
	dir := m.volumes()[0].dir
	if err := os.Rename(dir, dir+evicted); err != nil {
		t.Fatal(err)
	}
	if err := m.Sweep(); err != nil || len(m.volumes()) != 0 {
		t.Errorf("%v, left %v", err, m.volumes())
	}
	if left, _ := os.ReadDir(m.cfg.Dir); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
}

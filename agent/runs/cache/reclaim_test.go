package cache

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestReclaim(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	spec := ci.CacheSpec{Path: "/c", Key: "k", Mode: "exclusive"}
	live := ci.CacheSpec{Path: "/c", Key: "live"}
	put(t, acquire(t, m, request("1", "a", spec)), "half")
	put(t, acquire(t, m, request("2", "a", live)), "live")
	half := filepath.Join(m.cfg.Dir, "x"+evicted)
	if err := os.MkdirAll(half+"/data", 0o755); err != nil {
		t.Fatal(err)
	}
	if n := m.Reclaim(func(id ci.AttemptID) bool { return id == "2" }); n != 1 {
		t.Errorf("%d attempts gave back, want 1", n)
	}
	if left, err := os.Stat(half); err == nil {
		t.Errorf("the rest of an eviction stays: %v", left.Name())
	}
	// Free, and without what a step left that nobody saw passing.
	if got := get(acquire(t, m, request("3", "a", spec))); got != "" {
		t.Errorf("found %q", got)
	}
	if got := get(acquire(t, m, request("4", "a", live))); got != "live" {
		t.Errorf("what a live attempt uses: %q", got)
	}
}

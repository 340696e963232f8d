package cache

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Steps that begin together find their new volume, whole, and none is deleted under
// them by one that fails.
func TestTogether(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	put(t, acquire(t, m, request("0", "a", ci.CacheSpec{Path: "/c", Key: "k-0"})), "whole")
	m.Release("0", true)
	for round := range 8 {
		spec := ci.CacheSpec{Path: "/c", Key: fmt.Sprint("k-new", round), Restore: []string{"k-0"}}
		var g errgroup.Group
		for i := range 4 {
			g.Go(func() error {
				attempt := ci.AttemptID(fmt.Sprint(round, "-", i))
				for range 5 {
					mounts, err := m.Acquire(t.Context(), request(attempt, "a", spec), quiet)
					if err != nil {
						return err
					}
					if got := get(mounts[0].Source); got != "whole" {
						return fmt.Errorf("attempt %s found %q", attempt, got)
					}
					m.Release(attempt, false)
				}
				return nil
			})
		}
		if err := g.Wait(); err != nil {
			t.Fatal(err)
		}
	}
	if len(m.gates.named) > 0 || len(m.handles) > 0 {
		t.Errorf("kept for ever: gates %v, handles %v", m.gates.named, m.handles)
	}
}

// What cannot be copied is no reason for a step to fail.
func TestRestoreFails(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	dir := acquire(t, m, request("0", "a", ci.CacheSpec{Path: "/c", Key: "k-0"}))
	put(t, dir, "old")
	m.Release("0", true)
	if err := os.RemoveAll(dir + "/../" + storeName); err != nil {
		t.Fatal(err)
	}
	told := ""
	spec := ci.CacheSpec{Path: "/c", Key: "k-1", Restore: []string{"k-"}}
	mounts, err := m.Acquire(t.Context(), request("1", "a", spec), func(s string) { told += s })
	if err != nil || !strings.Contains(told, "cannot restore") {
		t.Fatalf("%v, told %q", err, told)
	}
	put(t, mounts[0].Source, "anew")
}

// Steps name exclusive volumes in any order, and twice; none waits for ever.
func TestExclusiveInAnyOrder(t *testing.T) {
	t.Parallel()
	one := func(key string) ci.CacheSpec { return ci.CacheSpec{Path: "/" + key, Key: key, Mode: "exclusive"} }
	m := New(Config{Dir: t.TempDir()})
	var g errgroup.Group
	for attempt, order := range map[ci.AttemptID][]ci.CacheSpec{"1": {one("x"), one("y"), one("x")}, "2": {one("y"), one("x")}} {
		g.Go(func() error {
			for range 50 {
				mounts, err := m.Acquire(t.Context(), request(attempt, "a", order...), quiet)
				if err != nil {
					return err
				}
				if len(mounts) != len(order) || mounts[0].Target != order[0].Path || mounts[0].Source == mounts[1].Source {
					return fmt.Errorf("attempt %s has %v", attempt, mounts)
				}
				m.Release(attempt, true)
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	// What one has given back, and the next has taken, may both be in the journal.
	m = New(Config{Dir: t.TempDir()})
	m.Adopt(request("old", "a", one("x")))
	m.Adopt(request("new", "a", one("x")))
	m.Release("old", true)
	m.Release("new", true)
	acquire(t, m, request("next", "a", one("x")))
}

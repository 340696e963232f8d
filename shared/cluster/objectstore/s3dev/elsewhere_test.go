package s3dev

import (
	"os"
	"sync/atomic"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

// The working directory belongs to the whole program: who changes it in one
// place breaks every relative path in the others.
func TestElsewhereChangesNothingForOthers(t *testing.T) {
	want, err := os.Readlink("/proc/self/cwd")
	if err != nil {
		t.Fatal(err)
	}
	away := t.TempDir()
	var over atomic.Bool
	var g errgroup.Group
	g.Go(func() error {
		defer over.Store(true)
		var calls errgroup.Group
		calls.SetLimit(4)
		for range 200 {
			calls.Go(func() error {
				return elsewhere(func() error { return os.Chdir(away) })
			})
		}
		return calls.Wait()
	})
	// Docker's default seccomp profile forbids unshare. The directory is then only restored afterwards.
	isolated := unix.Unshare(0) == nil
	for isolated && !over.Load() {
		if _, err := os.Stat("elsewhere_test.go"); err != nil {
			t.Errorf("a relative path misses: %v", err)
			break
		}
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	for _, of := range []string{"self", "thread-self"} {
		if got, err := os.Readlink("/proc/" + of + "/cwd"); err != nil || got != want {
			t.Errorf("the working directory of %s is %s (%v), was %s", of, got, err, want)
		}
	}
}

package gateway

import (
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// A home deleted by a /tmp cleaner is recreated. The runtime directory, which controls access, is not.
func TestNoteAfterACleaner(t *testing.T) {
	t.Parallel()
	top := t.TempDir()
	f := layout{runtime: filepath.Join(top, "run"), home: filepath.Join(top, "run", "home"), owner: top}
	if err := f.open(); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(f.home); err != nil {
		t.Fatal(err)
	}
	if err := f.addRecord("a1"); err != nil || !f.hasRecord("a1") {
		t.Errorf("after a cleaner: %v", err)
	}
	if err := os.RemoveAll(f.runtime); err != nil {
		t.Fatal(err)
	}
	if err := f.addRecord("a2"); err == nil {
		t.Error("the folder for sockets was made by who does not look whose it is")
	}
}

func TestSweepRemovesOnlyOrphans(t *testing.T) {
	t.Parallel()
	top := t.TempDir()
	run := filepath.Join(top, "run")
	sweeper := layout{run, filepath.Join(run, "sweeper"), top}
	for name, c := range map[string]struct {
		owner string
		stays bool
	}{"alive": {top, true}, "orphan": {filepath.Join(top, "gone"), false}} {
		f := layout{run, filepath.Join(run, name), c.owner}
		if err := f.open(); err != nil {
			t.Fatal(err)
		}
		if err := f.addRecord("a"); err != nil {
			t.Fatal(err)
		}
		sweeper.sweepOrphans(slog.New(slog.DiscardHandler))
		if f.hasRecord("a") != c.stays {
			t.Errorf("%s: the attempt is recorded: %t", name, !c.stays)
		}
	}
}

// An agent finds the gateways of earlier builds by their owner files, also while one of them starts.
func TestOwnerFileIsNeverPartial(t *testing.T) {
	t.Parallel()
	top := t.TempDir()
	f := layout{top, filepath.Join(top, "home"), top}
	if err := f.open(); err != nil {
		t.Fatal(err)
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for range 200 {
			if err := f.open(); err != nil {
				t.Error(err)
			}
		}
	})
	for range 1000 {
		if found := findLayouts(top); len(found) != 1 || found[0] != f {
			t.Fatalf("found %+v", found)
		}
	}
}

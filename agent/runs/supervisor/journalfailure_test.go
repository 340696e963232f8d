package supervisor

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// breakJournal makes writes to the attempt's journal file fail with ENOSPC.
func (w *fixture) breakJournal() {
	name := filepath.Join(w.dir, "agent", "journal", "01attempt.json")
	if err := errors.Join(os.Remove(name), os.Symlink("/dev/full", name)); err != nil {
		w.t.Error(err)
	}
}

// An attempt finishes even if the disk stays full. It retries for journalRetryTimeout, and its progress shows
// the cause.
func TestVerdictWithoutAJournal(t *testing.T) {
	t.Parallel()
	full := needs.Device(t, "/dev/full")
	_ = full.Close()
	synctest.Test(t, func(t *testing.T) {
		var w *fixture
		w = newFixture(t, func(p *proc) {
			w.breakJournal()
			p.end(runtime.Exit{Code: 3})
		})
		w.disk = fixedDisk{full: "the disk of /data is full"}
		w.set = []wire.Assignment{assignment()}
		noted := false
		began := time.Now()
		watch := time.AfterFunc(journalRetryTimeout/2, func() {
			w.mu.Lock()
			sup := w.sup
			w.mu.Unlock()
			for _, p := range sup.Progress() {
				noted = noted || strings.Contains(p.Note, "cannot write the agent's journal")
			}
		})
		defer watch.Stop()
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptFailed || r.Reason != ci.ReasonDiskFull || r.ExitCode != 3 {
			t.Errorf("%+v", r)
		}
		if took := time.Since(began); !noted || took < journalRetryTimeout || took > 4*journalRetryTimeout {
			t.Errorf("it took %s, and people were told: %v", took, noted)
		}
	})
}

// A step does not start unless its start can be journaled.
func TestNoStartWithoutAJournal(t *testing.T) {
	t.Parallel()
	full := needs.Device(t, "/dev/full")
	_ = full.Close()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(*proc) { t.Error("user code ran") })
		w.set = []wire.Assignment{assignment()}
		w.prepared = w.breakJournal
		w.runAgent()
		w.checkClean()
		if r := w.report("01attempt", wire.PhaseRejected); r == nil || r.Reason != ci.ReasonDiskFull {
			t.Errorf("%+v", w.reports)
		}
	})
}

// A taken attempt can write all its stages on a full disk, because their space is preallocated.
func TestJournalHasItsRoom(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	smallDisk(t, dir)
	j, err := OpenJournal(filepath.Join(dir, "journal"), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	e := Entry{Assignment: assignment(), Stage: StageTaken}
	if err := j.Put(&e); err != nil {
		t.Fatal(err)
	}
	fill(t, filepath.Join(dir, "fill"))
	for _, stage := range []Stage{StageStarted, StageStopping, StageEnded, StageEnded, StageShipped} {
		e.Stage, e.Outcome = stage, &Outcome{Outputs: map[string]string{"big": strings.Repeat("x", 60<<10)}}
		if err := j.Put(&e); err != nil {
			t.Fatalf("%s: %v", stage, err)
		}
	}
	other := Entry{Assignment: assignment(func(a *wire.Assignment) { a.Attempt = "02" }), Stage: StageTaken}
	if err := j.Put(&other); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("another one is taken on a full disk: %v", err)
	}
	got, err := j.Load()
	if err != nil || len(got) != 1 || got[0].Stage != StageShipped {
		t.Errorf("journal %+v, %v", got, err)
	}
}

// A step is unaffected if another process fills the agent's disk for a few seconds.
func TestNeighbourFillsTheDisk(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	synctest.Test(t, func(t *testing.T) {
		const lines = 300 // more than fit in the last allocated page
		var w *fixture
		w = newFixture(t, func(p *proc) {
			filler := filepath.Join(w.dir, "agent", "attempts", "01attempt", "filler") // safe from sweeps
			fill(t, filler)
			for n := range lines {
				p.print("line %d", n)
			}
			p.sleep(10 * time.Second)
			if err := os.Remove(filler); err != nil {
				t.Error(err)
			}
			p.sleep(5 * time.Minute)
			p.print("the last one")
			p.end(runtime.Exit{})
		})
		attempts := filepath.Join(w.dir, "agent", "attempts")
		if err := os.MkdirAll(attempts, 0o755); err != nil {
			t.Fatal(err)
		}
		smallDisk(t, attempts)
		w.set = []wire.Assignment{assignment()}
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded || r.Log.Lines < lines+1 || r.Log.Truncated {
			t.Errorf("%+v", r)
		}
	})
}

// smallDisk mounts a file system of 2 MiB at dir.
func smallDisk(t *testing.T, dir string) {
	t.Helper()
	needs.Root(t)
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=2m"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Error(err)
		}
	})
}

// fill writes a file that uses all remaining space of a smallDisk.
func fill(t *testing.T, name string) {
	t.Helper()
	if err := os.WriteFile(name, make([]byte, 3<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Error(err)
	}
}

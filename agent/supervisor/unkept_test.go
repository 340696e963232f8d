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

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/needs"
)

// fills makes the journal's file of the attempt one that takes nothing.
func (w *world) fills() {
	name := filepath.Join(w.dir, "agent", "journal", "01attempt.json")
	if err := errors.Join(os.Remove(name), os.Symlink("/dev/full", name)); err != nil {
		w.t.Error(err)
	}
}

// A disk that stays full keeps no attempt from its end: the verdict waits for it
// for half a minute, and people see why.
func TestVerdictWithoutAJournal(t *testing.T) {
	t.Parallel()
	full := needs.Device(t, "/dev/full")
	_ = full.Close()
	synctest.Test(t, func(t *testing.T) {
		var w *world
		w = newWorld(t, func(p *proc) {
			w.fills()
			p.end(runtime.Exit{Code: 3})
		})
		w.disk = fixedDisk{full: "the disk of /data is full"}
		w.set = []Assignment{assignment()}
		noted := false
		began := time.Now()
		watch := time.AfterFunc(keepTrying/2, func() {
			w.mu.Lock()
			sup := w.sup
			w.mu.Unlock()
			for _, p := range sup.Progress() {
				noted = noted || strings.Contains(p.Note, "does not take its journal")
			}
		})
		defer watch.Stop()
		w.agent()
		w.clean()
		if r := w.final(PhaseFinal); r.Outcome != ci.AttemptFailed || r.Reason != ci.ReasonDiskFull || r.ExitCode != 3 {
			t.Errorf("%+v", r)
		}
		if took := time.Since(began); !noted || took < keepTrying || took > 4*keepTrying {
			t.Errorf("it took %s, and people were told: %v", took, noted)
		}
	})
}

// What cannot be noted before it starts does not start.
func TestNoStartWithoutAJournal(t *testing.T) {
	t.Parallel()
	full := needs.Device(t, "/dev/full")
	_ = full.Close()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, func(*proc) { t.Error("user code ran") })
		w.set = []Assignment{assignment()}
		w.prepared = w.fills
		w.agent()
		w.clean()
		if r := w.report("01attempt", PhaseRejected); r == nil || r.Reason != ci.ReasonDiskFull {
			t.Errorf("%+v", w.reports)
		}
	})
}

// An attempt that was taken has its room in the journal, whatever happens to the disk.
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
	other := Entry{Assignment: assignment(func(a *Assignment) { a.Attempt = "02" }), Stage: StageTaken}
	if err := j.Put(&other); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("another one is taken on a full disk: %v", err)
	}
	got, err := j.Load()
	if err != nil || len(got) != 1 || got[0].Stage != StageShipped {
		t.Errorf("journal %+v, %v", got, err)
	}
}

// What others do to the agent's disk for some seconds costs a step nothing.
func TestNeighbourFillsTheDisk(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	synctest.Test(t, func(t *testing.T) {
		const lines = 300 // more than the disk's last page takes
		var w *world
		w = newWorld(t, func(p *proc) {
			filler := filepath.Join(w.dir, "agent", "attempts", "01attempt", "filler") // where no sweep takes it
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
		w.set = []Assignment{assignment()}
		w.agent()
		w.clean()
		if r := w.final(PhaseFinal); r.Outcome != ci.AttemptSucceeded || r.Log.Lines < lines+1 || r.Log.Truncated {
			t.Errorf("%+v", r)
		}
	})
}

// smallDisk makes a folder a disk of 2 MiB.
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

// fill has a file take all that is left of a disk.
func fill(t *testing.T, name string) {
	t.Helper()
	if err := os.WriteFile(name, make([]byte, 3<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Error(err)
	}
}

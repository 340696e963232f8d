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

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/wire"
)

func TestJournal(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	j, err := OpenJournal(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	e := Entry{
		Assignment: assignment(), Stage: StageStarted, BootID: "b", Token: "t", Handle: runtime.Handle{ID: "c"},
		StartedAt: time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC), StartedFor: time.Hour, Outcome: &Outcome{State: ci.AttemptFailed, ExitCode: 3},
		Report: &FileReport{Name: "complete", Data: []byte{0xff}},
	}
	if err := j.Put(&e); err != nil {
		t.Fatal(err)
	}
	if err := j.PutIndex(wire.Index{Epoch: 2, Applied: 9}); err != nil {
		t.Fatal(err)
	}
	// A crash in the middle of a write, and a broken disk, leave such files.
	for name, text := range map[string]string{"x.json.new": "{", "broken.json": "{", "renamed.json": `{"Stage":"taken"}`} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	// A crash during an append leaves a torn line, which later appends must tolerate.
	torn, err := os.OpenFile(filepath.Join(dir, "01attempt.json"), os.O_APPEND|os.O_WRONLY, 0)
	if err == nil {
		_, err = torn.WriteString("\n{\"Stage\":\"ended\",")
	}
	if err = errors.Join(err, torn.Close()); err != nil {
		t.Fatal(err)
	}
	old := time.Now().Add(-brokenRetention - time.Hour)
	for name, at := range map[string]time.Time{"old.json.broken": old, "new.json.broken": time.Now()} {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.WriteFile(path, nil, 0o600), os.Chtimes(path, at, at)); err != nil {
			t.Fatal(err)
		}
	}
	for n := range 2 {
		if n == 1 {
			e.Stage = StageEnded
			if err := j.Put(&e); err != nil {
				t.Fatal(err)
			}
		}
		got, err := j.Load()
		if err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]Entry{e}, got); diff != "" {
			t.Error(diff)
		}
	}
	if left, err := filepath.Glob(dir + "/*" + brokenExt); err != nil || len(left) != 3 {
		t.Errorf("set aside: %v, %v; want all but the old one", left, err)
	}
	if at, err := j.LoadIndex(); err != nil || at != (wire.Index{Epoch: 2, Applied: 9}) {
		t.Errorf("%v, %v", at, err)
	}
	if err := errors.Join(j.Remove("01attempt"), j.Remove("01attempt")); err != nil {
		t.Error(err)
	}
	if got, err := j.Load(); err != nil || len(got) != 0 {
		t.Errorf("%v, %v", got, err)
	}
}

func TestReportDirTrustsNothing(t *testing.T) {
	t.Parallel()
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte("SUCCESS"), 0o600); err != nil {
		t.Fatal(err)
	}
	d := newReportDir(filepath.Join(t.TempDir(), "report"), newMasking())
	if err := d.create(); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(d.path); err != nil || info.Mode().Perm() != 0o777 || info.Mode()&os.ModeSticky == 0 {
		t.Errorf("mode %v, %v", info.Mode(), err)
	}
	if err := errors.Join(os.Symlink(secret, filepath.Join(d.path, "complete")), syscall.Mkfifo(filepath.Join(d.path, "outputs"), 0o600),
		os.WriteFile(filepath.Join(d.path, "report.json"), []byte(`{"state":"succ`), 0o600)); err != nil {
		t.Fatal(err)
	}
	if got := d.poll(); len(got) != 0 {
		t.Errorf("reports %+v", got)
	}
	if _, err := d.outputs(); err == nil {
		t.Error("a pipe is read")
	}
	if got := d.problems(); len(got) != 2 {
		t.Errorf("problems %v", got)
	}
	if err := os.WriteFile(filepath.Join(d.path, "report.json"), []byte(`{"state":"succeeded"}`), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := d.poll(); len(got) != 1 || got[0].State != logpath.ReportSucceeded {
		t.Errorf("reports %+v", got)
	}
	if got := d.poll(); len(got) != 0 {
		t.Errorf("an old report comes again: %+v", got)
	}
	if err := os.WriteFile(filepath.Join(d.path, "report.json"), []byte(strings.Repeat(" ", logpath.MaxReport+1)), 0o600); err != nil {
		t.Fatal(err)
	}
	if got := d.poll(); len(got) != 0 {
		t.Errorf("a report of any size is read: %+v", got)
	}
}

// A stale set of assignments is ignored, even after a restart.
func TestOldSetsAreIgnored(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		w.index = 10
		w.set = []wire.Assignment{assignment()}
		w.programs.Go("old", func(contextT) {
			time.Sleep(500 * time.Millisecond)
			w.mu.Lock()
			sup := w.sup
			w.mu.Unlock()
			if applies(sup, wire.Index{Epoch: 1, Applied: 3}, nil) || applies(sup, wire.Index{Epoch: 0, Applied: 99}, nil) {
				t.Error("an old set is taken")
			}
			if sup.Seen() != (wire.Index{Epoch: 1, Applied: 11}) {
				t.Errorf("seen %v", sup.Seen())
			}
		})
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded {
			t.Errorf("%+v", r)
		}
		sup, err := New(w.deps())
		if err != nil {
			t.Fatal(err)
		}
		if applies(sup, wire.Index{Epoch: 1, Applied: 10}, []wire.Assignment{assignment()}) {
			t.Error("a later agent forgets the index")
		}
	})
}

// A stale set of assignments does not restart a finished attempt.
func TestOverStaysOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		w.set = []wire.Assignment{assignment()}
		w.runAgent()
		w.reports = nil // the coordinator has forgotten
		if w.runAgent() {
			t.Fatal("the agent died")
		}
		if w.rt.runs != 2 {
			t.Errorf("%d runs", w.rt.runs) // a new process has no record of the attempt, and relies on the accept
		}
		sup, err := New(w.deps())
		if err != nil {
			t.Fatal(err)
		}
		sup.finished.add("01attempt")
		sup.Set(wire.Index{Epoch: 1, Applied: 99}, true, []wire.Assignment{assignment()}, nil)
		if len(sup.workers) != 0 {
			t.Error("it begins again")
		}
	})
}

func TestRefusedAttemptLeavesNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		w.refuse = true
		w.set = []wire.Assignment{assignment()}
		w.runAgent()
		w.checkClean()
		if len(w.reports) != 0 || w.rt.runs != 0 || len(w.bucket.Keys()) != 0 {
			t.Errorf("reports %v, %d runs, objects %v", w.reports, w.rt.runs, w.bucket.Keys())
		}
	})
}

func TestLeftoversAreSwept(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		if _, err := w.rt.Prepare(t.Context(), runtime.Spec{Attempt: "stranger"}); err != nil {
			t.Fatal(err)
		}
		if err := os.MkdirAll(filepath.Join(w.dir, "agent", "attempts", "stranger", "log"), 0o755); err != nil {
			t.Fatal(err)
		}
		w.set = []wire.Assignment{assignment()}
		w.runAgent()
		w.checkClean()
	})
}

func TestCancelAll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exitsOnSignal)
		w.set = []wire.Assignment{assignment()}
		w.programs.Go("shutdown", func(contextT) {
			time.Sleep(time.Second)
			w.mu.Lock()
			sup := w.sup
			w.mu.Unlock()
			sup.CancelAll(ci.ReasonAgentShutdown)
		})
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptCanceled || r.Reason != ci.ReasonAgentShutdown {
			t.Errorf("%+v", r)
		}
	})
}

// On a full disk, Put tries once to free space, then repeats the write.
func TestJournalOnFullDisk(t *testing.T) {
	t.Parallel()
	full := needs.Device(t, "/dev/full")
	_ = full.Close()
	j, err := OpenJournal(t.TempDir(), slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	e := Entry{Assignment: assignment(), Stage: StageTaken}
	stuck := j.name(e.Assignment.Attempt)
	if err := os.Symlink("/dev/full", stuck); err != nil {
		t.Fatal(err)
	}
	asked := 0
	j.freeSpace = func() bool { asked++; return asked > 1 && os.Remove(stuck) == nil }
	if err := j.Put(&e); !errors.Is(err, syscall.ENOSPC) || asked != 1 {
		t.Errorf("no room: %v, asked %d times", err, asked)
	}
	if err := j.Put(&e); err != nil || asked != 2 {
		t.Errorf("with room: %v, asked %d times", err, asked)
	}
	if got, err := j.Load(); err != nil || len(got) != 1 {
		t.Errorf("journal %v, %v", got, err)
	}
}

// A hung disk does not block heartbeats.
func TestNoHeartbeatWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	sup, err := New(Deps{Dir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	// Opening a pipe for writing blocks until it has a reader.
	if err := syscall.Mkfifo(filepath.Join(dir, "journal", indexFile), 0o600); err != nil {
		t.Fatal(err)
	}
	sup.Set(wire.Index{Epoch: 1, Applied: 1}, true, nil, nil)
	if got := sup.Progress(); len(got) != 0 {
		t.Errorf("%+v", got)
	}
}

func TestJournalRecreatesItsDirectory(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "journal")
	j, err := OpenJournal(dir, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	e := Entry{Assignment: assignment()}
	err = errors.Join(os.RemoveAll(dir), j.Put(&e))
	if err != nil {
		t.Fatal(err)
	}
	_, err = os.Stat(j.name(e.Assignment.Attempt))
	if err != nil {
		t.Error(err)
	}
}

// applies sends a full set of assignments, and reports whether the supervisor has accepted it.
func applies(sup *Supervisor, at wire.Index, assigned []wire.Assignment) bool {
	sup.Set(at, true, assigned, nil)
	return sup.Seen() == at
}

package state

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func (w *world) passBothSteps() {
	w.must(w.report("r", "first", PhaseExited, ci.AttemptSucceeded))
	w.must(w.report("r", "first", PhaseFinal, ci.AttemptSucceeded))
	w.end("r", "first", ci.StepPassed, "")
	w.pass("r", "second")
	w.must(&SetRun{Run: "r", State: ci.RunPassed})
}

func TestRestoreKeepsWhatRunsDidSince(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		since  func(w *world)
		run    ci.RunState
		second ci.StepState
	}{
		"nothing":       {func(*world) {}, ci.RunRunning, ci.StepPending},
		"step canceled": {func(w *world) { w.must(&CancelStep{Run: "r", Step: "second"}) }, ci.RunCanceling, ci.StepCanceled},
		"step skipped":  {func(w *world) { w.must(&SkipStep{Run: "r", Step: "second", Note: "no"}) }, ci.RunCanceling, ci.StepSkipped},
		"step failed":   {func(w *world) { w.fail("r", "second") }, ci.RunCanceling, ci.StepFailed},
		"run finished":  {(*world).passBothSteps, ci.RunPassed, ci.StepPassed},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.create("r", def("first"), def("second"))
			w.drive("r", "first", ci.AttemptRunning)
			snapshot := saved(t, w.s)
			c.since(w)
			v := rebase(t, w.s.View(), snapshot)
			r := v.Run("r")
			if r.State != c.run || r.Step("second").State != c.second || r.Step("first").Last().Live() {
				t.Errorf("the run is %s, with steps %+v and %+v", r.State, r.Steps[0], r.Steps[1])
			}
			if r.Cancel != nil && !strings.Contains(r.Message, "restored from a snapshot by ann") {
				t.Errorf("the cancellation says %q", r.Message)
			}
			if err := checkDerived(v); err != nil {
				t.Error(err)
			}
		})
	}
}

func TestRestoreOfARunThatLeftTheState(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.s.t.level.Level = Level
	unaware := w.s.View()
	w.create("r", def("first"), def("second"))
	w.drive("r", "first", ci.AttemptRunning)
	snapshot := saved(t, w.s).Bytes()
	w.passBothSteps()
	w.must(&ArchiveRuns{Runs: []ArchivedRun{{ID: "r", Index: w.s.View().Run("r").Index}}})

	v := rebase(t, w.s.View(), bytes.NewBuffer(snapshot))
	span, _ := v.Archived("default")
	if v.Run("r") != nil || span != (Span{"r", "r"}) || SummariesOf(v).Get("default", "r").State != ci.RunPassed {
		t.Errorf("the archived run is %+v, and the archive spans %v", v.Run("r"), span)
	}
	if err := checkDerived(v); err != nil {
		t.Error(err)
	}
	cancel := rebase(t, unaware, bytes.NewBuffer(snapshot)).Run("r").Cancel
	if cancel == nil || !cancel.Hard {
		t.Errorf("a run that the same cluster does not know has the cancellation %+v", cancel)
	}
	rebuilt := New()
	rebuilt.Apply(1, Entry{Commands: []Command{{Actor: ci.System, Op: &InitCluster{ID: "c1", Seed: []byte("another seed")}}}})
	if rebase(t, rebuilt.View(), bytes.NewBuffer(snapshot)).Run("r").Cancel != nil {
		t.Error("a new cluster canceled the run")
	}
}

func TestRestoreDoesNotDelayFinallySteps(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.create("r", def("s"), finally(def("cleanup")))
	snapshot := saved(t, w.s)
	w.now += time.Hour
	w.pass("r", "s")
	w.must(&QueueAttempt{Run: "r", Step: "cleanup", Attempt: "c", NotBefore: w.stamp().Cluster})
	v := rebase(t, w.s.View(), snapshot)
	a := v.Run("r").Step("cleanup").Last()
	if a.State != ci.AttemptQueued || a.NotBefore > v.Stamp().Cluster {
		t.Errorf("at %s, the attempt is %s and waits until %s", v.Stamp().Cluster, a.State, a.NotBefore)
	}
}

package supervisor

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// leftover creates a container and a directory for an attempt that has no worker.
func (w *fixture) leftover(id ci.AttemptID) {
	w.rt.mu.Lock()
	w.rt.procs[id] = &proc{rt: w.rt, term: make(chan string, 1), exited: make(chan struct{}), more: make(chan struct{})}
	w.rt.mu.Unlock()
	if err := os.MkdirAll(filepath.Join(w.dir, "agent", "attempts", string(id), "log"), 0o755); err != nil {
		w.t.Error(err)
	}
}

// hasLeftovers reports whether the attempt's container or directory exists.
func (w *fixture) hasLeftovers(id ci.AttemptID) bool {
	w.rt.mu.Lock()
	defer w.rt.mu.Unlock()
	_, err := os.Stat(filepath.Join(w.dir, "agent", "attempts", string(id)))
	return w.rt.procs[id] != nil || err == nil
}

// Leftovers of a crash are removed at startup, and later ones within a minute. An attempt with a slow
// preparation is not affected.
func TestSweep(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		w.rt.prepareDelay = 5 * time.Minute
		w.set = []wire.Assignment{assignment()}
		w.leftover("01earlier")
		w.programs.Go("leave", func(contextT) {
			time.Sleep(14 * time.Second)
			if w.hasLeftovers("01earlier") {
				t.Error("after 14 s the leftovers of an earlier agent are there")
			}
			time.Sleep(76 * time.Second)
			w.leftover("01later")
			time.Sleep(61 * time.Second)
			if w.hasLeftovers("01later") {
				t.Error("after a minute the leftovers are there")
			}
			if _, err := os.Stat(filepath.Join(w.dir, "agent", "attempts", "01attempt")); err != nil {
				t.Errorf("the folder of the attempt that is being prepared: %v", err)
			}
		})
		if w.runAgent() {
			t.Fatal("the agent died")
		}
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded || w.rt.runs != 1 || w.rt.removed != 3 {
			t.Errorf("%v after %d starts, %d removals", r.Outcome, w.rt.runs, w.rt.removed)
		}
	})
}

// listing is a runtime that calls a hook during List.
type listing struct {
	runtime.Runtime
	found   map[ci.AttemptID]runtime.Handle
	during  func()
	removed []ci.AttemptID
}

func (l *listing) List(context.Context) (map[ci.AttemptID]runtime.Handle, error) {
	l.during()
	return l.found, nil
}

func (l *listing) Sweep(context.Context) error { return nil }

func (l *listing) Remove(_ context.Context, h runtime.Handle) error {
	l.removed = append(l.removed, h.Attempt)
	return nil
}

// A sweep skips an attempt that finishes while the runtime is being listed.
func TestSweepBesideAnEnd(t *testing.T) {
	t.Parallel()
	s := &Supervisor{deps: Deps{Log: slog.New(slog.DiscardHandler)}, workers: map[ci.AttemptID]*worker{"ends": {}}}
	rt := &listing{
		found:  map[ci.AttemptID]runtime.Handle{"ends": {Attempt: "ends"}, "unknown": {Attempt: "unknown"}},
		during: func() { delete(s.workers, "ends") },
	}
	if err := s.sweepRuntime(t.Context(), "fake", rt); err != nil || !slices.Equal(rt.removed, []ci.AttemptID{"unknown"}) {
		t.Errorf("removed %v, %v", rt.removed, err)
	}
}

// A failed sweep is retried, and does not block the others.
func TestSweepFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		w.rt.prepareDelay = 70 * time.Second
		w.set = []wire.Assignment{assignment()}
		tries, live := 0, false
		w.sweeps = []Sweep{{Name: "a place", Run: func(known func(ci.AttemptID) bool) error {
			tries++
			live = live || known("01attempt")
			if tries < 3 {
				return errors.New("not now")
			}
			if known("01other") {
				t.Error("an unknown attempt is live")
			}
			return nil
		}}}
		w.leftover("01earlier")
		w.runAgent()
		w.checkClean()
		if tries != 4 || !live { // at 0, 1, 3 and 63 s
			t.Errorf("%d tries, live %t", tries, live)
		}
	})
}

// A container that cannot be removed does not block its run, and is swept later.
func TestStuckContainer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		w.rt.stuck = true
		w.set = []wire.Assignment{assignment()}
		if w.runAgent() {
			t.Fatal("the agent died")
		}
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded || time.Since(w.began) > 5*time.Minute {
			t.Errorf("%v after %s", r.Outcome, time.Since(w.began))
		}
		w.rt.stuck, w.rt.prepareDelay = false, time.Minute
		w.set = []wire.Assignment{assignment(func(a *wire.Assignment) { a.Attempt = "01next" })}
		w.runAgent()
		w.checkClean()
	})
}

// A hung removal does not block the removal of other leftovers.
func TestSweepGetsPastWhatHangs(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		w.rt.prepareDelay, w.rt.hungRemoval = 10*time.Minute, "01hangs"
		w.set = []wire.Assignment{assignment()}
		others := []ci.AttemptID{"02", "03", "04", "05"} // the sweep's order is random
		for _, id := range append(others, w.rt.hungRemoval) {
			w.leftover(id)
		}
		w.programs.Go("look", func(contextT) {
			time.Sleep(removeWait + 15*time.Second)
			if slices.ContainsFunc(others, w.hasLeftovers) {
				t.Error("the leftovers of others are there")
			}
		})
		if w.runAgent() {
			t.Fatal("the agent died")
		}
	})
}

// A directory left by an interrupted sweep is deleted.
func TestSweepCutShort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, exits(0))
		w.set = []wire.Assignment{assignment()}
		w.leftover(sweptPrefix + "01earlier")
		delete(w.rt.procs, sweptPrefix+"01earlier")
		w.runAgent()
		w.checkClean()
	})
}

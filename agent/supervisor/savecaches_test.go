package supervisor

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// uploadingCaches calls save in place of an upload.
type uploadingCaches struct {
	Caches
	save func()
}

func (c uploadingCaches) Save(context.Context, ci.AttemptID, func(string)) { c.save() }

func TestOutcomeWaitsForRemoteCaches(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		upload, timeout time.Duration
		cancel, held    bool
	}{
		"ordinary upload":  {upload: remoteCacheWait - time.Second, timeout: time.Hour, held: true},
		"slow upload":      {upload: remoteCacheWait + time.Second},
		"near the timeout": {upload: 21 * time.Second, timeout: 20 * time.Second},
		"canceled":         {upload: time.Second, cancel: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, exits(0))
				w.set = []Assignment{assignment(func(a *Assignment) {
					a.Step.Caches[0].Remote = true
					a.Step.Timeout = c.timeout
				})}
				var held bool
				save := func() {
					if c.cancel {
						w.mu.Lock()
						w.set[0].Want = ci.WantCancel
						w.mu.Unlock()
						w.send()
					}
					time.Sleep(c.upload)
					w.mu.Lock()
					defer w.mu.Unlock()
					held = len(w.reports) == 0
				}
				w.adjust = func(d *Deps) { d.Caches = uploadingCaches{d.Caches, save} }
				w.runAgent()
				w.checkClean()
				final := w.report("01attempt", PhaseFinal)
				if held != c.held || final == nil || final.Outcome != ci.AttemptSucceeded {
					t.Errorf("held until the upload's end: %t; reports: %+v", held, w.reports)
				}
			})
		})
	}
}

type markedCaches struct {
	Caches
	marked *bool
}

func (c markedCaches) MarkInterrupted(ci.AttemptID) { *c.marked = true }

func TestFailedStepMarksItsCaches(t *testing.T) {
	t.Parallel()
	for name, code := range map[string]int{"passed": 0, "failed": 1} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, exits(code))
			w.set = []Assignment{assignment()}
			var marked bool
			w.adjust = func(d *Deps) { d.Caches = markedCaches{d.Caches, &marked} }
			w.runAgent()
			if marked != (code != 0) {
				t.Errorf("%s: marked is %t", name, marked)
			}
		})
	}
}

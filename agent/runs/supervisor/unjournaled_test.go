package supervisor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// An accepted attempt that is missing from the journal is reported as lost and does not run again, whether
// the agent lost its journal or the coordinators lost the result.
func TestForgottenAttempts(t *testing.T) {
	t.Parallel()
	lost := func(t *testing.T, w *fixture) {
		t.Helper()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptLost || r.Reason != ci.ReasonAgentLost {
			t.Errorf("%+v", r)
		}
		w.checkClean()
	}
	t.Run("by the journal", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, exits(0))
			w.disk = fixedDisk{refuses: "it is full"} // must not cause a rejection, which the coordinator would refuse
			w.leftover("01attempt")
			w.set = []wire.Assignment{assignment(func(a *wire.Assignment) { a.State = ci.AttemptRunning })}
			w.runAgent()
			lost(t, w)
			if w.rt.runs != 0 {
				t.Errorf("it ran %d times more", w.rt.runs)
			}
		})
	})
	t.Run("by the coordinators", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, exits(0))
			first := assignment()
			w.set = []wire.Assignment{first, assignment(func(a *wire.Assignment) { a.Attempt, a.LogPath = "02long", "s3://b/c/t/pay/r/01run/unit/2-8" })}
			w.programs.Go("recover", func(contextT) {
				time.Sleep(500 * time.Millisecond)
				w.rt.mu.Lock()
				w.rt.procs["01attempt"].end(runtime.Exit{})
				w.rt.mu.Unlock()
				time.Sleep(300 * time.Millisecond)
				w.mu.Lock()
				sup := w.sup
				w.reports = nil
				w.mu.Unlock()
				sup.Set(wire.Index{Epoch: 2, Applied: 1}, false, []wire.Assignment{first}, nil)
			})
			w.runAgent()
			lost(t, w)
			if w.rt.runs != 2 {
				t.Errorf("%d runs of two attempts", w.rt.runs)
			}
		})
	})
}

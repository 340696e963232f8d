package supervisor

import (
	"context"
	"errors"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// preventable is a runtime whose start can be aborted if its command has not run.
type preventable struct {
	runtime.Containers
	ran bool
}

func (preventable) PullAhead(_, _ context.Context, _ runtime.Spec) error { return nil }

func (p preventable) PreventStart(runtime.Handle) bool { return !p.ran }

// inContainer runs the fixture's step with the docker executor. ran is whether its command runs despite a hanging start.
func (w *fixture) inContainer(ran bool) {
	w.set[0].Step.Executor = ci.ExecutorDocker
	w.adjust = func(d *Deps) {
		d.Runtimes[ci.ExecutorDocker] = w.rt
		d.Containers = preventable{ran: ran}
	}
}

// uninterruptible simulates a disk on which a checkout blocks for an hour and ignores its context.
type uninterruptible struct{ Workspaces }

func (u uninterruptible) Prepare(ctx context.Context, a *wire.Assignment, start *workspacefiles.Start, git []ci.GitCredential, keyDir string, logLine func(string)) (Workspace, error) {
	time.Sleep(time.Hour)
	return u.Workspaces.Prepare(ctx, a, start, git, keyDir, logLine)
}

type fakeHealth struct {
	admit, disk error
	failures    atomic.Int32
}

func (h *fakeHealth) Admit(context.Context) error { return h.admit }
func (h *fakeHealth) ProbeDisk() error            { return h.disk }
func (h *fakeHealth) StepFailed()                 { h.failures.Add(1) }

// faultAfter reports a fault of the host after d, and records whether the attempt was rejected 5 s later.
func (w *fixture) faultAfter(d time.Duration) (rejected *atomic.Bool) {
	rejected = new(atomic.Bool)
	time.AfterFunc(d, func() {
		w.mu.Lock()
		sup := w.sup
		w.mu.Unlock()
		sup.RejectUnstarted(func(*wire.Assignment) error { return errors.New("it hangs") })
		time.Sleep(5 * time.Second)
		w.mu.Lock()
		defer w.mu.Unlock()
		rejected.Store(w.report("01attempt", wire.PhaseRejected) != nil)
	})
	return rejected
}

func TestFaultRejectsWhatHasNotStarted(t *testing.T) {
	t.Parallel()
	for name, block := range map[string]func(*fixture){
		"in the engine's preparation": func(w *fixture) { w.rt.prepareDelay = time.Hour },
		"in a call that ignores its context": func(w *fixture) {
			w.adjust = func(d *Deps) { d.Workspaces = uninterruptible{d.Workspaces} }
		},
		"in the start": func(w *fixture) {
			w.rt.hangs = true
			w.inContainer(false)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, func(*proc) { t.Error("user code ran") })
				w.set = []wire.Assignment{assignment()}
				w.lateReports = true
				block(w)
				rejected := w.faultAfter(time.Minute)
				w.runAgent()
				time.Sleep(time.Minute)
				w.checkClean()
				r := w.final(wire.PhaseRejected)
				if !rejected.Load() || r.Reason != ci.ReasonInfra || r.Message != "it hangs" || len(w.reports) != 1 {
					t.Errorf("rejected in time: %v; reports: %+v", rejected.Load(), w.reports)
				}
			})
		})
	}
}

func TestFaultSparesWhatMayHaveStarted(t *testing.T) {
	t.Parallel()
	for name, startHangs := range map[string]bool{"running": false, "start without an answer": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, func(p *proc) { p.sleep(time.Hour) })
				w.set = []wire.Assignment{assignment()}
				w.rt.hangs = startHangs
				w.inContainer(startHangs)
				w.faultAfter(time.Minute)
				time.AfterFunc(2*startTimeout, func() { w.setWant(ci.WantCancel, ci.ReasonCanceledUser) })
				w.runAgent()
				w.checkClean()
				if r := w.final(wire.PhaseFinal); r.Reason != ci.ReasonCanceledUser || w.report("01attempt", wire.PhaseRejected) != nil {
					t.Errorf("%+v", w.reports)
				}
			})
		})
	}
}

func TestStartThatNeverReturnsIsRejected(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(*proc) { t.Error("user code ran") })
		w.set = []wire.Assignment{assignment()}
		w.rt.hangs = true
		w.inContainer(false)
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseRejected); r.Reason != ci.ReasonInfra {
			t.Errorf("%+v", r)
		}
	})
}

func TestHostHealthAndOutcomes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		admit, disk error
		code        int
		phase       string
		reason      ci.Reason
		failures    int32
	}{
		"a pass":                      {phase: wire.PhaseFinal},
		"a command's own failure":     {code: 1, phase: wire.PhaseFinal, reason: ci.ReasonExitCode, failures: 1},
		"a failure on a faulty disk":  {code: 1, disk: syscall.EROFS, phase: wire.PhaseFinal, reason: ci.ReasonInfra, failures: 1},
		"a step on an unhealthy host": {admit: errors.New("no GPU"), phase: wire.PhaseRejected, reason: ci.ReasonInfra, failures: 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, func(p *proc) { p.end(runtime.Exit{Code: c.code}) })
				w.set = []wire.Assignment{assignment()}
				health := &fakeHealth{admit: c.admit, disk: c.disk}
				w.adjust = func(d *Deps) { d.Health = health }
				w.runAgent()
				w.checkClean()
				if r := w.final(c.phase); r.Reason != c.reason || health.failures.Load() != c.failures {
					t.Errorf("%+v, with %d failures", r, health.failures.Load())
				}
			})
		})
	}
}

package supervisor

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// An agent that lacks a running step's executor reports no outcome, and the next agent with the executor
// adopts the step. The lease is renewed in the meantime, unless the step is canceled; its init then stops it.
func TestExecutorThatIsMissing(t *testing.T) {
	t.Parallel()
	for name, cancel := range map[string]bool{"wanted": false, "canceled": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var ended time.Duration
				w := scenario{step: stopOnDisconnect, setup: func(w *fixture) { w.rt.record = "there" }}.start(t)
				w.rt.program = func(p *proc) {
					defer func() { ended = time.Since(w.began) }()
					for time.Since(w.began) < 10*time.Minute {
						if l, _, err := stepinit.ReadLease(p.spec.Lease); err != nil || w.boottime() >= l.Deadline {
							p.end(runtime.Exit{Code: 137, Reason: ci.ReasonSelfFenced})
							return
						}
						if !p.sleep(time.Second) {
							return
						}
					}
					p.end(runtime.Exit{})
				}
				w.programs.Go("lives", func(contextT) {
					ackHeartbeats(w, 2*time.Minute)
					w.restartAgent(true)
					ackHeartbeats(w, 2*time.Minute)
					w.mu.Lock()
					sup := w.sup
					if len(w.reports) > 0 {
						t.Errorf("without the executor: %+v", w.reports)
					}
					w.mu.Unlock()
					if now := sup.Progress(); len(now) != 1 || now[0].State != ci.AttemptRunning {
						t.Errorf("without the executor it tells %+v", now)
					}
					if !needsExecutor(w, "fake") || needsExecutor(w, ci.ExecutorDocker) {
						t.Error("nobody knows that the next agent needs the executor")
					}
					if cancel {
						w.setWant(ci.WantCancel, ci.ReasonCanceledUser)
					}
					ackHeartbeats(w, 2*time.Minute)
					w.restartAgent(false)
					if !cancel {
						ackHeartbeats(w, 5*time.Minute)
					}
				})
				for w.runAgent() {
				}
				w.checkClean()
				if needsExecutor(w, "fake") {
					t.Error("the next agent needs the executor for nothing")
				}
				if r := w.final(wire.PhaseFinal); (r.Outcome == ci.AttemptSucceeded) == cancel || cancel != (ended < 6*time.Minute) {
					t.Errorf("%v, ended after %s", r.Outcome, ended)
				}
			})
		})
	}
}

// restartAgent kills the agent, and sets whether the next one lacks the executor.
func (w *fixture) restartAgent(noExecutor bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.noExecutor, w.sup = noExecutor, nil
	w.kill()
}

func needsExecutor(w *fixture, executor string) bool {
	w.t.Helper()
	d := w.deps()
	left, err := Left(d.Dir, executor, d.Log)
	if err != nil {
		w.t.Error(err)
	}
	return left
}

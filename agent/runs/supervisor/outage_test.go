package supervisor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// If the engine hangs while it starts a step, a cancellation abandons the start and stops the step.
func TestCanceledWhileItStarts(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(*proc) { t.Error("user code ran") })
		w.rt.hangs = true
		w.set = []wire.Assignment{assignment()}
		w.programs.Go("cancel", func(contextT) {
			time.Sleep(3 * time.Second)
			w.setWant(ci.WantCancel, ci.ReasonCanceledUser)
		})
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptCanceled || r.Exited || time.Since(w.began) > 10*time.Second {
			t.Errorf("after %s: %+v", time.Since(w.began), r)
		}
	})
}

// An adopted step's timeout and exit are handled while the gateway is unavailable, and its endpoints are
// reopened when the gateway returns.
func TestWatchedWithoutDoors(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		runs, limit, want time.Duration
		outcome           ci.AttemptState
	}{
		"it ends":            {runs: 30 * time.Second, want: 30 * time.Second, outcome: ci.AttemptSucceeded},
		"its time is over":   {runs: time.Hour, limit: 20 * time.Second, want: 20 * time.Second, outcome: ci.AttemptTimedOut},
		"the doors are back": {runs: 2 * time.Minute, want: 2 * time.Minute, outcome: ci.AttemptSucceeded},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				var open bool
				w := newFixture(t, func(p *proc) {
					if p.sleep(c.runs) {
						p.rt.w.mu.Lock()
						open = p.rt.w.held["api"]
						p.rt.w.mu.Unlock()
						p.end(runtime.Exit{})
					}
				})
				w.set = []wire.Assignment{assignment(func(a *wire.Assignment) { a.Step.Timeout, a.Step.CancelGrace = c.limit, time.Second })}
				w.programs.Go("kill", func(contextT) {
					time.Sleep(3 * time.Second)
					w.mu.Lock()
					defer w.mu.Unlock()
					w.kill()
					w.gatewayUpAt, w.held["api"] = w.began.Add(time.Minute), false
				})
				w.runAgent()
				w.runAgent()
				w.checkClean()
				took := time.Since(w.began)
				if r := w.final(wire.PhaseFinal); r.Outcome != c.outcome || took < c.want || took > c.want+5*time.Second {
					t.Errorf("%s after %s", r.Outcome, took)
				}
				if open != (c.want > time.Minute) {
					t.Errorf("the doors are open at the end: %v", open)
				}
			})
		})
	}
}

// If the agent was killed just before the start, the next one does not start the step without endpoints.
func TestNotStartedWithoutDoors(t *testing.T) {
	t.Parallel()
	start := slices.Index(findScenario(t, "passes").calls(t), "Start")
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.rt.w.mu.Lock()
			defer p.rt.w.mu.Unlock()
			if !p.rt.w.held["api"] {
				t.Error("it runs without doors")
			}
			p.end(runtime.Exit{})
		})
		w.set = []wire.Assignment{assignment()}
		w.killAt = start
		if !w.runAgent() {
			t.Fatal("the agent was not killed")
		}
		w.gatewayUpAt, w.held["api"] = time.Now().Add(time.Minute), false
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded {
			t.Errorf("%+v", r)
		}
	})
}

// If the store fails after a step has uploaded its report, the outcome is still reported without delay.
func TestEndIsKnownWithoutTheStore(t *testing.T) {
	t.Parallel()
	for state, want := range map[string]ci.AttemptState{"running": ci.AttemptSucceeded, "failed": ci.AttemptFailed} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, func(p *proc) {
					p.rt.w.put("report.json", `{"state":"running"}`)
					p.sleep(time.Second)
					p.rt.w.putWithoutHint("report.json", `{"state":"`+state+`"}`)
					p.rt.w.bucket.Down(true)
					p.end(runtime.Exit{})
				})
				w.set = []wire.Assignment{assignment()}
				w.programs.Go("heal", func(contextT) {
					time.Sleep(3 * time.Second)
					w.mu.Lock()
					if r := w.report("01attempt", wire.PhaseExited); r == nil || r.Outcome != want {
						t.Errorf("two seconds after the end: %+v", r)
					}
					w.mu.Unlock()
					w.bucket.Down(false)
				})
				w.runAgent()
				w.checkClean()
			})
		})
	}
}

// The outputs of a final report are kept regardless of other reports, even if the step keeps running.
func TestOutputsOfTheLastWord(t *testing.T) {
	t.Parallel()
	const progress, last = `{"state":"running","progress":0.5}`, `{"state":"succeeded","outputs":{"digest":"x"}}`
	for name, logLine := range map[string]func(p *proc){
		"one report":                func(p *proc) { p.rt.w.put("report.json", last) },
		"progress, then the end":    func(p *proc) { p.rt.w.put("report.json", progress); p.rt.w.put("complete", last) },
		"outputs, then the end":     func(p *proc) { p.rt.w.put("report.json", last); p.rt.w.put("complete", "SUCCESS") },
		"progress from another way": func(p *proc) { p.rt.w.put("report.json", progress); p.report("report.json", last) },
	} {
		for _, sleeps := range []time.Duration{0, 1000 * time.Hour} {
			t.Run(fmt.Sprintf("%s, and sleeps %s", name, sleeps), func(t *testing.T) {
				t.Parallel()
				synctest.Test(t, func(t *testing.T) {
					w := newFixture(t, func(p *proc) {
						logLine(p)
						p.sleep(sleeps)
						p.end(runtime.Exit{})
					})
					w.set = []wire.Assignment{assignment()}
					w.runAgent()
					w.checkClean()
					if r := w.final(wire.PhaseExited); r.Outcome != ci.AttemptSucceeded || r.Outputs["digest"] != "x" {
						t.Errorf("%+v", r)
					}
				})
			})
		}
	}
}

// unavailableEndpoints simulates a gateway that is down.
type unavailableEndpoints struct{ Doors }

func (unavailableEndpoints) Puts(context.Context, ci.AttemptID) (map[string][]byte, error) {
	return nil, errors.New("no gateway")
}

// If the gateway is unavailable, received hints are kept and the other reports are read from the store.
func TestWordThatWasHeard(t *testing.T) {
	t.Parallel()
	w := &worker{sup: &Supervisor{deps: Deps{Doors: unavailableEndpoints{}}}, logger: slog.New(slog.DiscardHandler), entry: Entry{Assignment: assignment()}}
	all := w.mergeGatewayReports(t.Context(), map[string][]byte{"complete": []byte("FAILURE")})
	if diff := cmp.Diff(map[string][]byte{"complete": []byte("FAILURE"), "report.json": nil}, all); diff != "" {
		t.Error(diff)
	}
}

// A report that only the store has still decides the outcome after a short outage of the store.
func TestReportThatTheStoreGivesLate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.rt.w.putWithoutHint("complete", "SUCCESS")
			p.rt.w.bucket.Down(true)
			time.AfterFunc(10*time.Second, func() { p.rt.w.bucket.Down(false) })
			p.end(runtime.Exit{})
		})
		w.muteGateway = true
		w.set = []wire.Assignment{assignment(func(a *wire.Assignment) { a.Step.Completion = ci.CompletionReport })}
		w.runAgent()
		w.checkClean()
		if r := w.final(wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded {
			t.Errorf("%+v", r)
		}
	})
}

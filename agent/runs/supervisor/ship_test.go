package supervisor

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// If uploads are fast, the worker sends only the final report.
func TestOneReportWhereTheBucketIsNear(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newFixture(t, func(p *proc) {
			p.report("outputs", "a=b")
			p.end(runtime.Exit{})
		})
		first, second := assignment(), assignment(func(a *wire.Assignment) { a.Attempt, a.LogPath = "02next", "s3://b/c/t/pay/r/01run/unit/2-8" })
		w.set = []wire.Assignment{first}
		w.programs.Go("next", func(contextT) {
			time.Sleep(time.Second)
			w.mu.Lock()
			w.set = append(w.set, second)
			w.mu.Unlock()
			w.send()
		})
		w.rt.prepareDelay = 2 * time.Second
		w.runAgent()
		w.checkClean()
		if r := w.report("02next", wire.PhaseFinal); r == nil || r.Outcome != ci.AttemptSucceeded || r.Outputs["a"] != "b" {
			t.Errorf("the second: %+v", r)
		}
		if w.report("01attempt", wire.PhaseExited) == nil || w.report("02next", wire.PhaseExited) != nil {
			t.Errorf("reports %+v", w.reports)
		}
	})
}

// The log is uploaded before a rejection is reported, but an unavailable bucket delays the rejection only
// briefly.
func TestRejectedWithItsLog(t *testing.T) {
	t.Parallel()
	for name, outage := range map[string]bool{"near": false, "away": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				w := newFixture(t, exits(0))
				w.rt.prepareErr, w.rt.prepareDelay = errors.New("no such image"), time.Millisecond // lets the accept finish first
				w.set = []wire.Assignment{assignment()}
				w.bucket.Down(outage)
				w.programs.Go("heal", func(contextT) {
					time.Sleep(rejectWait / 2)
					w.mu.Lock()
					sup := w.sup
					w.mu.Unlock()
					// The coordinator would refuse the rejection after a heartbeat with the reporting state.
					if sup != nil && slices.ContainsFunc(sup.Progress(), func(p wire.Progress) bool { return p.State > ci.AttemptRunning }) {
						t.Errorf("what was never started is %+v", sup.Progress())
					}
					time.Sleep(rejectWait/2 + time.Second)
					w.mu.Lock()
					reported := w.report("01attempt", wire.PhaseRejected) != nil
					w.mu.Unlock()
					if !reported {
						t.Error("it is not rejected yet")
					}
					w.bucket.Down(false)
				})
				w.runAgent()
				w.checkClean()
				if log, report := slices.Index(w.calls, "PutStatus"), slices.Index(w.calls, "Report "+wire.PhaseRejected); !outage && log > report {
					t.Errorf("calls %v", w.calls)
				}
			})
		})
	}
}

// Caches are kept after a failure that the workflow allows, but not after an interrupted step.
func TestEndedSoftly(t *testing.T) {
	t.Parallel()
	lint, any := &ci.Step{SoftFail: ci.SoftFail{ExitCodes: []int{2}}}, &ci.Step{SoftFail: ci.SoftFail{Any: true}}
	for _, tt := range []struct {
		step *ci.Step
		end  Outcome
		want bool
	}{
		{lint, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, ExitCode: 2}, true},
		{lint, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, ExitCode: 1}, false},
		{any, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonExitCode, ExitCode: 1}, true},
		{any, Outcome{State: ci.AttemptCanceled, Exited: true, ExitCode: 143}, false},
		{any, Outcome{State: ci.AttemptFailed, Reason: ci.ReasonOOM, Exited: true, ExitCode: 137}, false},
		{any, Outcome{State: ci.AttemptLost}, false},
	} {
		if got := isSoftFailure(tt.step, &tt.end); got != tt.want {
			t.Errorf("%+v of %+v: %v", tt.end, tt.step.SoftFail, got)
		}
	}
}

func TestCachesAreOfferedBeforeTheOutcomeIsReported(t *testing.T) {
	t.Parallel()
	for _, code := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			w := newFixture(t, func(p *proc) { p.end(runtime.Exit{Code: code}) })
			w.set = []wire.Assignment{assignment()}
			w.runAgent()
			if w.offered != (code == 0) {
				t.Errorf("exit code %d: offered is %v", code, w.offered)
			}
		})
	}
}

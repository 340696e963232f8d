package cache

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/coordinator/runs/inherit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// reject ends an attempt as the supervisor does after an error of Acquire.
func (f *fleet) reject(j *job, err error) {
	f.t.Helper()
	problem, ok := errors.AsType[*runtime.Problem](err)
	if !ok {
		f.t.Fatalf("%s: got %v, want an error with a reason\n%s", j.ID, err, j.log)
	}
	f.end(j, caches.NotStarted)
	j.State = ci.AttemptRejected
	j.Reason = problem.Reason
	j.Message = err.Error()
}

func (f *fleet) cannotStart(r *ci.Run, step, host string) *job {
	f.t.Helper()
	j := f.assign(r, step, host)
	_, err := f.hosts[host].Acquire(f.t.Context(), j.req, j.say)
	f.reject(j, err)
	return j
}

func TestStepDoesNotStartWithoutRequiredFiles(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		fault   func(*fleet, *ci.Run)
		reason  ci.Reason
		message string
	}{
		"the host has lost them": {func(f *fleet, _ *ci.Run) { f.replace("a") }, ci.ReasonFilesLost, "`slipway runs retry r1`, which also repeats step install"},
		"the bucket is down":     {func(f *fleet, _ *ci.Run) { f.bucket.Down(true) }, ci.ReasonFilesUnavailable, "that step install left on a"},
		"a restore prefix matches lost files": {func(f *fleet, r *ci.Run) {
			f.replace("a")
			r.Workflow.Steps[1].Caches[0].Key = "deps-2"
			r.Workflow.Steps[1].Caches[0].Restore = []string{"deps-"}
		}, ci.ReasonFilesLost, "that host has deleted them"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := newFleet(t, "a", "b")
				f.pass(f.submit(snapshot, "install"), "install", "b", writes(t, "of another run"))
				r := f.submit(snapshot, "install", "test install")
				f.pass(r, "install", "a", writes(t, "own"))
				c.fault(f, r)
				j := f.cannotStart(r, "test", "b")
				wantLog(t, j.Message, c.message)
				missed := inherit.Missed(r, r.Workflow.Step("test"), j.Attempt)
				if j.Reason != c.reason || len(missed) != 1 || missed[0].Step != "install" {
					t.Errorf("the attempt was rejected as %s for the lack of %+v", j.Reason, missed)
				}
				f.bucket.Down(false)
				if j.Reason == ci.ReasonFilesLost {
					f.pass(r, "install", "a", writes(t, "own"))
				}
				f.pass(r, "test", "b", expects(t, "own"))
			})
		})
	}
}

func TestRequiredFilesOfAnotherPlatformStopAStep(t *testing.T) {
	t.Parallel()
	f := newFleet(t, "x86", "arm")
	r := f.submit(snapshot, "build", "publish build", "cross build")
	r.Workflow.Steps[2].Caches[0].Key = "deps-arm"
	f.pass(r, "build", "x86", writes(t, "built"))
	wantLog(t, f.cannotStart(r, "publish", "arm").Message, "give both steps the same tag arch")
	f.pass(r, "cross", "arm", expects(t, ""))
}

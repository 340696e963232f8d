package inherit

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// diamond is install, then lint and build, then test, with the finally step report. All but report have passed,
// and install and build have changed the cache.
func diamond() *ci.Run {
	r := &ci.Run{ID: "r", State: ci.RunRunning, Workflow: &ci.Workflow{}}
	add := func(id, version string, fence uint64, needs ...string) {
		r.Workflow.Steps = append(r.Workflow.Steps, ci.Step{ID: id, Needs: needs, Finally: id == "report", Caches: []ci.CacheSpec{{Path: "deps"}}})
		left := ci.CacheResult{Name: "deps", Version: version, Replaces: version == id}
		a := &ci.Attempt{ID: ci.AttemptID(id), Agent: ci.AgentID(id), Fence: fence, Exited: true, Caches: []ci.CacheResult{left}}
		r.Steps = append(r.Steps, &ci.StepRun{ID: id, State: ci.StepPassed, Attempts: []*ci.Attempt{a}})
	}
	add("test", "build", 40, "lint", "build") // a step can precede its dependencies in the file
	add("install", "install", 10)
	add("lint", "install", 30, "install")
	add("build", "build", 20, "install")
	add("report", "", 50)
	r.Step("report").State = ci.StepPending
	return r
}

func TestOf(t *testing.T) {
	left := func(r *ci.Run, step string) *ci.CacheResult { return &r.Step(step).Last().Caches[0] }
	retry := func(r *ci.Run, fence uint64) {
		s := r.Step("install")
		s.Attempts = append(s.Attempts, &ci.Attempt{Fence: fence, Caches: []ci.CacheResult{{Name: "deps", Version: "again"}}})
	}
	for name, c := range map[string]struct {
		step   string
		change func(*ci.Run)
		want   string
	}{
		"the first step":             {"install", func(*ci.Run) {}, ""},
		"not from a parallel step":   {"lint", func(*ci.Run) {}, "install:install"},
		"a reader adds nothing":      {"test", func(*ci.Run) {}, "build:build"},
		"a finally step":             {"report", func(*ci.Run) {}, "build:build"},
		"parallel writers, in order": {"test", func(r *ci.Run) { left(r, "lint").Version = "lint" }, "lint:lint build:build"},
		"a skipped writer":           {"test", func(r *ci.Run) { r.Step("build").State = ci.StepSkipped }, "install:install"},
		"a reused writer":            {"test", func(r *ci.Run) { r.Step("build").Last().Reused = &ci.ReusedAttempt{} }, "install:install"},
		"a killed writer":            {"test", func(r *ci.Run) { *left(r, "build") = ci.CacheResult{Name: "deps"} }, "install:install"},
		"a lost version":             {"test", func(r *ci.Run) { *left(r, "build") = ci.CacheResult{Name: "deps", Lost: "full", Replaces: true} }, "build:"},
		"a writer that lacked files": {"test", func(r *ci.Run) { left(r, "build").Replaces = false }, "install:install build:build"},
		"an older agent":             {"test", func(r *ci.Run) { r.Step("build").Last().Caches = nil }, "install:install build:"},
		"a retry before the step":    {"test", func(r *ci.Run) { retry(r, 35) }, "install:again lint:install build:build"},
		"a retry that still runs": {"test", func(r *ci.Run) {
			s := r.Step("build")
			s.State = ci.StepRunning
			s.Generation = 2
			s.Attempts = append(s.Attempts, &ci.Attempt{Fence: 35, Generation: 2})
		}, "build:build"},
		"a retry after the step": {"test", func(r *ci.Run) { retry(r, 45) }, "build:build"},
	} {
		t.Run(name, func(t *testing.T) {
			r := diamond()
			c.change(r)
			var got []string
			for _, cache := range Of(r, r.Workflow.Step(c.step), r.Step(c.step).Last()).Caches {
				got = append(got, cache.Step+":"+cache.Result.Version)
			}
			if strings.Join(got, " ") != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestNeedOf(t *testing.T) {
	for name, c := range map[string]struct {
		step    string
		run     ci.RunState
		report  ci.StepState
		need    caches.Need
		awaited bool
	}{
		"a dependent waits":      {"build", ci.RunRunning, ci.StepPending, caches.Pending, true},
		"all dependents passed":  {"build", ci.RunRunning, ci.StepPassed, caches.Pending, false},
		"a dependent has failed": {"build", ci.RunFailed, ci.StepFailed, caches.ForRetry, true},
		"the run has passed":     {"build", ci.RunPassed, ci.StepSkipped, caches.ForRerun, false},
		"no dependents":          {"report", ci.RunRunning, ci.StepPassed, caches.Unneeded, false},
		"it may upload steps":    {"report", ci.RunRunning, ci.StepRunning, caches.Pending, false},
	} {
		t.Run(name, func(t *testing.T) {
			r := diamond()
			r.State = c.run
			r.Step("report").State = c.report
			need, awaited := NeedOf(r, c.step)
			if need != c.need || awaited != c.awaited {
				t.Errorf("got %q and %t", need, awaited)
			}
		})
	}
}

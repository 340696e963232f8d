package state

import (
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func retryWithValues(from string) *RetryRun {
	return &RetryRun{Run: "r1", Mode: RetryFrom, From: from, Params: map[string]string{"p": "2"}, Env: map[string]string{"E": "x"}}
}

// overriddenDiamond is a run whose unit has failed again, in a retry with a parameter and a variable.
func overriddenDiamond(t *testing.T, level int, from string) *world {
	t.Helper()
	w := finishedDiamond(t)
	w.must(&RaiseLevel{Level: level, Version: "v1"})
	w.must(retryWithValues(from))
	if from == "build" {
		w.pass("r1", "build")
		w.pass("r1", "lint")
	}
	w.fail("r1", "unit")
	w.end("r1", "ship", ci.StepNotRun, ci.ReasonDependencyFailed)
	w.pass("r1", "report")
	return w
}

// wantValues compares the parameter and the variable of the step "ship".
func (w *world) wantValues(want string) {
	w.t.Helper()
	w.wantValuesOf("ship", want)
}

func (w *world) wantValuesOf(step, want string) {
	w.t.Helper()
	override := w.step("r1", step).Override
	got := override.Params["p"] + override.Env["E"]
	if got != want {
		w.t.Errorf("%s has the values %q, want %q", step, got, want)
	}
}

func TestRetryKeepsValuesInUse(t *testing.T) {
	t.Parallel()
	plain := &RetryRun{Run: "r1", Mode: RetryFailed}
	skip := &SkipStep{Run: "r1", Step: "unit", Note: "flaky"}
	for name, c := range map[string]struct {
		level int
		from  string
		op    Op
		want  string
	}{
		"a plain retry":             {Level, "build", plain, "2x"},
		"a retry by name":           {Level, "build", &RetryRun{Run: "r1", Mode: RetrySteps, Steps: []string{"unit"}}, "2x"},
		"a new value":               {Level, "build", &RetryRun{Run: "r1", Mode: RetryFailed, Params: map[string]string{"p": "3"}}, "3x"},
		"a skip":                    {Level, "build", skip, "2x"},
		"all results are replaced":  {Level, "build", &RetryRun{Run: "r1", Mode: RetryFrom, From: "build"}, ""},
		"no result has the values":  {Level, "unit", plain, ""},
		"a retry at an older level": {6, "build", plain, ""},
		"a skip at an older level":  {6, "build", skip, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := overriddenDiamond(t, c.level, c.from)
			w.must(c.op)
			w.wantValues(c.want)
			w.wantValuesOf("report", c.want)
		})
	}
}

func TestRetryDoesNotTakeOverVariables(t *testing.T) {
	t.Parallel()
	w := overriddenDiamond(t, Level, "build")
	w.actor.Name = "another"
	w.refusesWith(&RetryRun{Run: "r1", Mode: RetryFailed}, "set the variable E")
	w.must(&RetryRun{Run: "r1", Mode: RetryFailed, Env: map[string]string{"E": "y"}})
	w.wantValues("2y")
}

func TestRetryValuesReachWaitingSteps(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&RaiseLevel{Level: retryLevel, Version: "v1"})
	w.create("r1", diamond()[:4]...) // without finally
	w.pass("r1", "build")
	w.must(retryWithValues("build"))
	w.wantValues("2x")
	w.pass("r1", "build")
	w.must(&RetryRun{Run: "r1", Mode: RetryFrom, From: "build"})
	w.wantValues("")
}

func retryByName(step string, params map[string]string) *RetryRun {
	return &RetryRun{Run: "r1", Mode: RetrySteps, Steps: []string{step}, Params: params}
}

func TestRetryByNameKeepsValues(t *testing.T) {
	t.Parallel()
	for _, step := range []string{"build", "report"} {
		t.Run(step, func(t *testing.T) {
			t.Parallel()
			w := overriddenDiamond(t, Level, "build")
			w.must(retryByName(step, nil))
			w.wantValuesOf(step, "2x")
		})
	}
}

func TestRetryValuesFollowDependencies(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		overridden string
		op         Op
		unit       string
	}{
		"an upstream result": {"build", retryByName("unit", nil), "2"},
		"a parallel result":  {"lint", retryByName("unit", nil), ""},
		"a skip":             {"build", &SkipStep{Run: "r1", Step: "unit", Note: "flaky"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := finishedDiamond(t)
			w.must(&RaiseLevel{Level: Level, Version: "v1"})
			w.must(retryByName(c.overridden, map[string]string{"p": "2"}))
			w.pass("r1", c.overridden)
			w.must(c.op)
			w.wantValuesOf("unit", c.unit)
			w.wantValuesOf("ship", "2")
			w.wantValuesOf("report", "2")
		})
	}
}

func TestRetryRefusesAmbiguousValues(t *testing.T) {
	t.Parallel()
	w := overriddenDiamond(t, Level, "build")
	w.must(retryByName("build", map[string]string{"p": "3"}))
	w.pass("r1", "build")
	w.refusesWith(retryByName("unit", nil), "different values of p")
	w.must(retryByName("unit", map[string]string{"p": "3"}))
	w.wantValues("3x")
}

func TestRetryBeforeFinally(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&RaiseLevel{Level: Level, Version: "v1"})
	w.create("r1", diamond()...)
	w.fail("r1", "build")
	w.refusesWith(retryWithValues("build"), "finally step report has not run")
	w.must(&RetryRun{Run: "r1", Mode: RetryFailed, Env: map[string]string{"E": "x"}})
	w.wantValuesOf("report", "x")
}

func TestRetryRefusesVariableOfSecret(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&RaiseLevel{Level: Level, Version: "v1"})
	ship := def("ship", "build")
	ship.Secrets = []ci.SecretRef{{Name: "TOKEN", Env: "E"}}
	w.create("r1", def("build"), ship)
	w.fail("r1", "build")
	w.refusesWith(retryWithValues("build"), "step ship gets it from a secret")
}

func TestRetryValuesReachUploadedSteps(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		level int
		want  string
	}{
		"the current level": {Level, "2x"},
		"an older level":    {6, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.must(&RaiseLevel{Level: c.level, Version: "v1"})
			r := w.create("r1", def("plan"))
			w.fail("r1", "plan")
			w.must(retryWithValues("plan"))
			at := w.drive("r1", "plan", ci.AttemptRunning)
			grown := w.put(def("plan"), def("ship", "plan"))
			w.must(&AppendSteps{Run: "r1", Step: "plan", Attempt: at.ID, Fence: at.Fence, From: r.WorkflowHash, To: grown})
			w.wantValues(c.want)
			if w.step("r1", "ship").Override.Alone {
				t.Error("ship ignores the result of its uploader")
			}
		})
	}
}

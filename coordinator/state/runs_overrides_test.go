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
	return w
}

// wantValues compares the parameter and the variable of the step "ship".
func (w *world) wantValues(want string) {
	w.t.Helper()
	override := w.step("r1", "ship").Override
	got := override.Params["p"] + override.Env["E"]
	if got != want {
		w.t.Errorf("ship has the values %q, want %q", got, want)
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
	w.must(&RaiseLevel{Level: Prefers(&RetryRun{}), Version: "v1"})
	w.create("r1", diamond()...)
	w.pass("r1", "build")
	w.must(retryWithValues("build"))
	w.wantValues("2x")
	w.pass("r1", "build")
	w.must(&RetryRun{Run: "r1", Mode: RetryFrom, From: "build"})
	w.wantValues("")
}

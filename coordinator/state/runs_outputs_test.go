package state

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A run's steps share one limit on outputs. The step that exceeds it fails with an explanation, and the others keep
// theirs.
func TestOutputsOfARunAreBounded(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	steps := make([]ci.Step, 20)
	for i := range steps {
		steps[i] = def(fmt.Sprint("s", i))
	}
	w.create("r1", steps...)
	w.must(&RegisterAgent{Agent: agentOf("a1", len(steps))})
	passed, failed := 0, 0
	for i := range steps {
		id := steps[i].ID
		w.queue("r1", id)
		a := w.last("r1", id)
		w.must(&AssignAttempt{Run: "r1", Step: id, Attempt: a.ID, Agent: "a1"})
		w.must(&AcceptAttempt{Run: "r1", Step: id, Attempt: a.ID, Fence: w.last("r1", id).Fence, Agent: "a1", Incarnation: 2})
		o := w.report("r1", id, PhaseExited, ci.AttemptSucceeded)
		o.Incarnation, o.Outputs = 2, map[string]string{"k": strings.Repeat("x", 60<<10)}
		w.must(o)
		w.mustNotChange(o) // a retry after a lost response
		switch got := w.last("r1", id); {
		case got.Outcome == ci.AttemptSucceeded && len(got.Outputs["k"]) == 60<<10:
			passed++
		case got.Outcome == ci.AttemptFailed && len(got.Outputs) == 0 && strings.Contains(got.Message, "the limit is 1024"):
			failed++
		default:
			t.Errorf("step %s: %s (%s)", id, got.Outcome, got.Message)
		}
	}
	if passed != 17 || failed != 3 {
		t.Errorf("%d steps passed and %d failed, of 60 KiB each", passed, failed)
	}
	w.end("r1", "s0", ci.StepPassed, "")
	w.end("r1", "s18", ci.StepFailed, ci.ReasonReportedFailure)
	w.end("r1", "s19", ci.StepFailed, ci.ReasonReportedFailure)
	large := map[string]string{"E": strings.Repeat("x", maxOverrides*2/3)}
	w.fails(&RetryRun{Run: "r1", Mode: RetrySteps, Steps: []string{"s18", "s19"}, Env: large}, ci.Invalid)
	w.must(&RetryRun{Run: "r1", Mode: RetrySteps, Steps: []string{"s19"}, Env: large})
}

// A run's steps also share one limit on artifacts.
func TestArtifactsOfARunAreBounded(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	kept := func(id string) ci.Step {
		s := def(id)
		s.Artifacts = []ci.ArtifactSpec{{Paths: []string{"x"}}}
		return s
	}
	w.create("r1", kept("a"), kept("b"))
	keep := func(id string, n int) *ci.Attempt {
		w.drive("r1", id, ci.AttemptRunning)
		o := w.report("r1", id, PhaseFinal, ci.AttemptSucceeded)
		o.Artifacts = make([]ci.Artifact, n)
		w.must(o)
		return w.last("r1", id)
	}
	if a := keep("a", 1); a.State != ci.AttemptSucceeded || len(a.Artifacts) != 1 {
		t.Errorf("one artifact: %s with %d", a.State, len(a.Artifacts))
	}
	if b := keep("b", maxArtifacts); b.State != ci.AttemptFailed || b.Reason != ci.ReasonArtifactUpload || len(b.Artifacts) != 0 {
		t.Errorf("one too many: %s (%s) with %d", b.State, b.Reason, len(b.Artifacts))
	}
}

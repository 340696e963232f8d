package results

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

func TestRetriesWithInputAreNotCompared(t *testing.T) {
	t.Parallel()
	// Each word is a generation of the step: its result, and what its retry was given.
	for history, want := range map[string]bool{
		"failed passed failed":                  true,
		"failed passed+retry_env failed":        false,
		"failed passed+retry_params failed":     false,
		"passed failed+retry_env passed":        false,
		"failed failed+retry_env passed failed": true,
		"failed passed failed+retry_env failed": true,
	} {
		run := &ci.Run{Workflow: &ci.Workflow{}}
		step := &ci.StepRun{}
		var reports []*Report
		for word := range strings.FieldsSeq(history) {
			result, input, _ := strings.Cut(word, "+")
			step.Generation++
			retried := time.Unix(int64(60*step.Generation), 0)
			if input != "" {
				run.Manual = append(run.Manual, ci.ManualInput{Kind: ci.InputKind(input), At: retried})
			}
			attempt := &ci.Attempt{Generation: step.Generation, QueuedAt: retried.Add(time.Second)}
			step.Attempts = append(step.Attempts, attempt)
			reports = append(reports, &Report{Run: run, Def: &ci.Step{}, Step: step, Attempt: attempt, Content: &Content{Tests: []testreport.Test{{Result: result}}}})
		}
		got := Flakes(reports)(reports[0], &reports[0].Tests[0])
		if got != want {
			t.Errorf("%s: flaky is %t", history, got)
		}
	}
}

package state

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// reuseOps leaves step b waiting for its lookup, after a hit of a and a miss of c.
func reuseOps(t *testing.T) []Op {
	t.Helper()
	hash, parts, err := PackWorkflow(&ci.Workflow{Name: "reuse", Steps: []ci.Step{
		{ID: "a", SkipIfPassed: true, Sources: ci.Filter{"src"}}, {ID: "b", SkipIfPassed: true}, {ID: "c", SkipIfPassed: true},
	}})
	if err != nil {
		t.Fatal(err)
	}
	const run = "01reuse"
	return []Op{
		&parts[0], &CreateRun{Run: ci.Run{ID: run, Tenant: "default", WorkflowHash: hash}},
		&StartLookup{Run: run, Step: "a", Generation: 1}, &StartLookup{Run: run, Step: "b", Generation: 1},
		&StartLookup{Run: run, Step: "c", Generation: 1},
		&EndLookup{Run: run, Generations: 3, Steps: []string{"a"}, Results: []ReusedResult{{
			Attempt: "reused", From: ci.ReusedAttempt{Run: "01run", RunName: "w#1", Number: 1, Fence: 1, Duration: time.Second},
			ImageDigest: "sha256:0", Outputs: map[string]string{"k": "v"}, Log: ci.LogManifest{Lines: 1}, Artifacts: []ci.Artifact{{Path: "p"}},
		}}},
		&EndStep{Run: run, Step: "a", Generation: 1, State: ci.StepPassed, Result: "reused"},
		&EndLookup{Run: run, Generations: 3, Steps: []string{"c"}, Miss: "m"},
	}
}

func TestStaleLookupIsRefused(t *testing.T) {
	t.Parallel()
	hit := func(generations int, steps ...string) *EndLookup {
		op := &EndLookup{Run: "01reuse", Generations: generations, Steps: steps}
		for _, step := range steps {
			op.Results = append(op.Results, ReusedResult{Attempt: ci.AttemptID("of-" + step)})
		}
		return op
	}
	retry := &RetryRun{Run: "01reuse", Mode: RetrySteps, Steps: []string{"a"}}
	for name, c := range map[string]struct {
		before []Op
		op     Op
	}{
		"after a retry":          {[]Op{retry}, hit(3, "b")},
		"for a retry":            {[]Op{retry, &StartLookup{Run: "01reuse", Step: "a", Generation: 2}}, hit(4, "a")},
		"after a cancel":         {[]Op{&CancelRun{Run: "01reuse"}}, hit(3, "b")},
		"with a shard that runs": {nil, hit(3, "b", "c")},
		"without a result":       {nil, &EndLookup{Run: "01reuse", Generations: 3, Steps: []string{"b"}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			for _, op := range append(reuseOps(t), c.before...) {
				w.must(op)
			}
			err := w.try(c.op)
			if r := w.s.View().Run("01reuse"); err == nil || r.Step("b").Last() != nil {
				t.Errorf("the lookup has ended with %v", err)
			}
		})
	}
}

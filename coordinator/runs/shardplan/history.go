package shardplan

import (
	"cmp"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// maxSamples is how many durations of a test count. Their median ignores one outlier.
	maxSamples = 3
	// maxHistory bounds the runs that are read when few have passed, and maxSearched those that are examined.
	maxHistory  = 10
	maxSearched = 2000
)

// history returns the runs whose reports time a step's tests, newest first. Each is reduced to one
// attempt of each shard. Another combination of the matrix stands in for one that has never run.
func history(v *state.View, r *ci.Run, def *ci.Step) []*ci.Run {
	var same, other selection
	workflow, searched := r.WorkflowID(), 0
	own := func(t ci.TenantID) bool { return t == r.Tenant }
	v.MatchingRuns(own, state.RunFilter{Workflow: r.Workflow.Name}, "", func(earlier *ci.Run) bool {
		searched++
		if earlier.ID != r.ID && earlier.WorkflowID() == workflow && mayInform(earlier, r) {
			same.add(earlier, def.Variant.Group, def.Variant.Matrix)
			other.add(earlier, def.Variant.Group, firstCombination(earlier, def.Variant.Group))
		}
		return searched < maxSearched && !same.full()
	})
	if len(same.runs) > 0 {
		return same.runs
	}
	return other.runs
}

// mayInform reports whether a run's durations may shape the plan of another. They serve their own
// trust level and lower ones, and those of a fork only its own pull request.
func mayInform(earlier, r *ci.Run) bool {
	switch earlier.Trust {
	case ci.TrustProtected:
		return true
	case ci.TrustMember:
		return r.Trust != ci.TrustProtected
	default:
		return r.Trust == ci.TrustUntrusted && earlier.Source.Ref == r.Source.Ref
	}
}

// inGroup also accepts the step from before it had shards.
func inGroup(def *ci.Step, group string) bool { return cmp.Or(def.Group(), def.ID) == group }

func matrixOf(def *ci.Step) map[string]string {
	if def.Variant == nil {
		return nil
	}
	return def.Variant.Matrix
}

func firstCombination(r *ci.Run, group string) map[string]string {
	for i := range r.Workflow.Steps {
		if inGroup(&r.Workflow.Steps[i], group) {
			return matrixOf(&r.Workflow.Steps[i])
		}
	}
	return nil
}

// selection collects runs until enough of them have timed every test.
type selection struct {
	runs   []*ci.Run
	passed int
}

func (s *selection) full() bool { return s.passed >= maxSamples || len(s.runs) >= maxHistory }

// add keeps a run in which a shard of the combination has executed and left files.
func (s *selection) add(r *ci.Run, group string, matrix map[string]string) {
	if s.full() {
		return
	}
	var defs []ci.Step
	var steps []*ci.StepRun
	passed := true
	for i := range r.Workflow.Steps {
		def := &r.Workflow.Steps[i]
		if !inGroup(def, group) || !maps.Equal(matrixOf(def), matrix) || !results.HasReports(def) {
			continue
		}
		a := bestAttempt(r.Steps[i])
		passed = passed && a != nil && a.State == ci.AttemptSucceeded
		if a != nil {
			step := *r.Steps[i]
			step.Attempts = []*ci.Attempt{a}
			defs = append(defs, *def)
			steps = append(steps, &step)
		}
	}
	if len(steps) == 0 {
		return
	}
	reduced, workflow := *r, *r.Workflow
	workflow.Steps = defs
	reduced.Workflow, reduced.Steps = &workflow, steps
	s.runs = append(s.runs, &reduced)
	if passed {
		s.passed++
	}
}

// bestAttempt returns the latest attempt with files that passed, or else the latest with files, or nil.
func bestAttempt(s *ci.StepRun) (best *ci.Attempt) {
	for _, a := range slices.Backward(s.Attempts) {
		if a.Live() || a.Shell || len(a.Artifacts) == 0 {
			continue
		}
		if a.State == ci.AttemptSucceeded {
			return a
		}
		best = cmp.Or(best, a)
	}
	return best
}

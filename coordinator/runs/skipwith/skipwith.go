// Package skipwith decides which steps are skipped together with an earlier one: those after a skipped block, and those
// that have a skipped input. The dependents of any other skipped step run.
package skipwith

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Rule answers for one run, and keeps its intermediate results. Create a new one after a block has been skipped.
type Rule struct {
	run          *ci.Run
	index        func(id string) int
	skippedBlock bool
	closing      map[approach]int
}

// approach is a step, reached from a later one on a path with or without `skip_with: []`.
type approach struct {
	step   int
	waived bool
}

// New returns the rule of a run. index returns the position of one of its steps.
func New(r *ci.Run, index func(id string) int) *Rule {
	rule := &Rule{run: r, index: index}
	for i := range r.Steps {
		rule.skippedBlock = rule.skippedBlock || rule.isSkippedBlock(i)
	}
	if rule.skippedBlock {
		rule.closing = map[approach]int{}
	}
	return rule
}

// Why says why the steps that are skipped so far also skip step i, or returns "".
func (r *Rule) Why(i int) string {
	def := &r.run.Workflow.Steps[i]
	if r.skippedBlock {
		block := r.closingBlock(approach{i, def.PassesSkippedBlocks})
		if block >= 0 {
			return "the approval " + r.run.Steps[block].ID + " was skipped"
		}
	}
	at := slices.IndexFunc(def.Inputs, func(input ci.Input) bool {
		return !input.IsLocated() && r.run.Steps[r.index(input.Step)].State == ci.StepSkipped
	})
	if at >= 0 {
		return "its input " + def.Inputs[at].Step + " was skipped"
	}
	return ""
}

// closingBlock returns a skipped block that a step waits for, directly or not, or -1. `skip_with: []` waives the blocks
// before its step, except a guarded one that was skipped together with another: a user could skip that other one.
func (r *Rule) closingBlock(from approach) int {
	found, known := r.closing[from]
	if known {
		return found
	}
	found = -1
	for _, id := range r.run.Workflow.Steps[from.step].Needs {
		i := r.index(id)
		def := &r.run.Workflow.Steps[i]
		binding := !from.waived || (def.Guarded() && r.run.Steps[i].Reason == ci.ReasonSkippedWith)
		if r.isSkippedBlock(i) && binding {
			found = i
		} else {
			found = r.closingBlock(approach{i, from.waived || def.PassesSkippedBlocks})
		}
		if found >= 0 {
			break
		}
	}
	r.closing[from] = found
	return found
}

func (r *Rule) isSkippedBlock(i int) bool {
	return r.run.Workflow.Steps[i].Block != nil && r.run.Steps[i].State == ci.StepSkipped
}

package engine

import (
	"time"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// takeSlot reports whether max_parallel lets a pending step start, and counts it if so.
// A step holds its slot from its first attempt until it ends, so the end of a step, which
// wakes the engine anyway, is the only event that frees one.
func (p *pass) takeSlot(i int) bool {
	free := p.slotFree(i)
	if v := p.def(i).Variant; free && v != nil && v.MaxParallel > 0 {
		p.slots[v.Group] = append(p.slots[v.Group], i)
	}
	return free
}

func (p *pass) slotFree(i int) bool {
	v := p.def(i).Variant
	if v == nil || v.MaxParallel == 0 {
		return true
	}
	if p.slots == nil {
		p.slots = map[string][]int{}
		for j, s := range p.run.Steps {
			begun := s.State != ci.StepPending || s.Environment != ""
			if group := p.def(j).Group(); group != "" && begun && !s.State.Terminal() {
				p.slots[group] = append(p.slots[group], j)
			}
		}
	}
	held := p.slots[v.Group][:0]
	for _, j := range p.slots[v.Group] {
		if j != i && !p.run.Steps[j].State.Terminal() { // it may have ended in this pass
			held = append(held, j)
		}
	}
	p.slots[v.Group] = held
	return len(held) < v.MaxParallel
}

// failFastMatrices returns the matrices in which a failure cancels a step, each with the step's combination.
func failFastMatrices(def *ci.Step) map[string]string {
	if def.Actions == nil && def.Variant != nil && def.Variant.FailFast {
		return map[string]string{def.Variant.Group: def.ID}
	}
	return actions.FailFast(def)
}

// matrixFailure is a failed step of a matrix with fail-fast.
type matrixFailure struct {
	combination string
	at          time.Time // zero if it has failed in this pass
}

func (p *pass) noteFailure(i int, at time.Time) {
	for matrix, combination := range failFastMatrices(p.def(i)) {
		if p.failures == nil {
			p.failures = map[string][]matrixFailure{}
		}
		p.failures[matrix] = append(p.failures[matrix], matrixFailure{combination, at})
	}
}

// matrixFailed reports whether another combination of a step's matrix has failed, which also stops a running step.
// A step that was retried after that failure runs.
func (p *pass) matrixFailed(i int) bool {
	if p.failures == nil {
		return false
	}
	for matrix, combination := range failFastMatrices(p.def(i)) {
		for _, f := range p.failures[matrix] {
			if f.combination != combination && (f.at.IsZero() || !p.retriedAfter(i, f.at)) {
				return true
			}
		}
	}
	return false
}

package engine

import "github.com/slipway-ci/slipway/shared/ci"

// takeSlot reports whether max_parallel lets a pending step start, and counts it if so.
// A step holds its slot from its first attempt until it ends, so the end of a step, which
// wakes the engine anyway, is the only event that frees one.
func (p *pass) takeSlot(i int) bool {
	v := p.def(i).Variant
	if v == nil || v.MaxParallel == 0 {
		return true
	}
	if p.slots == nil {
		p.slots = map[string][]int{}
		for j, s := range p.run.Steps {
			if group := p.def(j).Group(); group != "" && s.State != ci.StepPending && !s.State.Terminal() {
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
	free := len(held) < v.MaxParallel
	if free {
		held = append(held, i)
	}
	p.slots[v.Group] = held
	return free
}

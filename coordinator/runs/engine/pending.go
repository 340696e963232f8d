package engine

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/runs/skipwith"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// pending handles a step without an attempt: it keeps waiting, or is canceled, skipped or queued.
func (p *pass) pending(i int) bool {
	if reason, ok := p.canceling(i); ok {
		return p.end(i, ci.StepCanceled, reason, "", "")
	}
	if p.run.Debug != nil { // its original has decided the conditions
		return p.queue(i, retry{})
	}
	if p.def(i).Actions != nil {
		return p.pendingJob(i)
	}
	waits, broken := p.needs(i)
	if broken != "" {
		return p.end(i, ci.StepNotRun, ci.ReasonDependencyFailed, broken+" did not pass", "")
	}
	if p.failedFast(i) {
		return p.end(i, ci.StepCanceled, ci.ReasonFailFast, "", "")
	}
	if len(waits) > 0 || p.deferExpressions() {
		return false
	}
	if p.endNotUploaded(i) {
		return true
	}
	def := p.def(i)
	wanted := true
	var err error
	if def.If != "" {
		wanted, err = expr.Eval(def.If, expr.ForRun(p.run, def.ID))
	}
	skippedWith := p.skippedWith(i)
	switch {
	case err == nil && !wanted:
		return p.end(i, ci.StepSkipped, ci.ReasonIfFalse, def.If, "")
	case skippedWith != "": // the condition may have failed on the skipped step's outputs
		return p.end(i, ci.StepSkipped, ci.ReasonSkippedWith, skippedWith, "")
	case err != nil:
		return p.end(i, ci.StepFailed, ci.ReasonExpression, fmt.Sprintf("if: %v", err), "")
	case p.endWithoutInputs(i):
		return true
	}
	if p.awaitsLookup(i) || !p.takeSlot(i) {
		return false
	}
	if !def.OnAgent() {
		return p.openStep(i)
	}
	return p.queue(i, retry{})
}

// skippedWith says why a ready step is skipped together with an earlier one, or returns "".
func (p *pass) skippedWith(i int) string {
	if p.skips == nil {
		p.skips = skipwith.New(p.run, p.find)
	}
	return p.skips.Why(i)
}

// awaitsLookup reports whether a ready step waits for the lookup of an earlier result, and starts that lookup.
// It precedes max_parallel, because a reused result needs no slot.
func (p *pass) awaitsLookup(i int) bool {
	s := p.run.Steps[i]
	if !p.def(i).SkipIfPassed || s.Reuse != nil {
		return s.AwaitsLookup()
	}
	return p.emit(i, &state.StartLookup{Run: p.run.ID, Step: s.ID, Generation: s.Generation})
}

// queue queues a new attempt once no earlier one is live. A step has at most one live attempt, and an attempt is live
// until its upload ends.
func (p *pass) queue(i int, re retry) bool {
	s := p.run.Steps[i]
	for _, a := range s.Attempts {
		if a.Live() {
			return false
		}
	}
	rendered, err := expr.RenderStep(p.run, p.def(i))
	if err != nil {
		return p.end(i, ci.StepFailed, ci.ReasonExpression, err.Error(), "")
	}
	op := &state.QueueAttempt{
		Run: p.run.ID, Step: s.ID, Attempt: p.newID(), Generation: s.Generation,
		Resources: rendered.Reservation(re.resources(rendered.Resources)), PreferOther: re.other,
		Service: rendered.TargetService, Sandbox: rendered.TargetSandbox,
	}
	if p.run.Debug != nil {
		op.Placement = p.run.Debug.Placement
	}
	if last := s.Last(); last != nil && last.Placement != nil { // a job is tried again as it was placed
		op.Placement, op.Resources = last.Placement, last.Resources
	}
	if re.after > 0 {
		op.NotBefore = p.now.Add(re.after)
	}
	// A queued step affects no other step's decision.
	p.emit(i, op)
	return false
}

// needs returns the steps that a pending step waits for, or the dependency that has failed. A skipped step is
// replaced by its own dependencies. The slice is valid until the next call.
func (p *pass) needs(i int) (waits []int, broken string) {
	def := p.def(i)
	waits = p.waits[:0]
	defer func() { p.waits = waits }()
	if def.Finally && p.main > 0 {
		for j, s := range p.run.Steps {
			if !p.def(j).Finally && !s.State.Terminal() {
				waits = append(waits, j)
			}
		}
		return waits, ""
	}
	if len(def.Needs) == 0 {
		return waits, ""
	}
	if p.seen == nil {
		p.seen = make([]int, len(p.run.Steps))
	}
	// Failed dependencies block neither finally steps nor a step that a user has retried alone.
	ignoresFailures := def.Finally || p.run.Steps[i].Override.Alone
	p.walk++
	mark := p.walk
	visit := func(j int) {
		if p.seen[j] == mark {
			return
		}
		p.seen[j] = mark
		switch s := p.run.Steps[j]; {
		case !s.State.Terminal():
			waits = append(waits, j)
		case !s.State.Satisfies() && !ignoresFailures && broken == "":
			broken = s.ID
		}
	}
	mayFail := make(map[string]bool, len(def.AllowFailure))
	for _, id := range def.AllowFailure {
		mayFail[id] = true
	}
	for _, id := range slices.Backward(def.Needs) {
		j := p.find(id)
		if mayFail[id] {
			holder := p.holder(j)
			if holder >= 0 {
				visit(holder)
			}
			continue
		}
		if p.run.Steps[j].State != ci.StepSkipped {
			visit(j)
			continue
		}
		for _, k := range p.dependenciesOfSkipped(j) {
			visit(k)
		}
	}
	return waits, broken
}

// holder returns a step that holds back those that need step i with allow_failure, or -1. That is
// an unfinished step or a block without its approval: step i, or one before it if step i has not passed.
func (p *pass) holder(i int) int {
	if p.run.Steps[i].State == ci.StepPassed {
		return -1
	}
	if p.isHolder(i) {
		return i
	}
	found, known := p.holders[i]
	current := found < 0 || p.isHolder(found) // it may have ended in this pass
	if known && current {
		return found
	}
	found = -1
	for _, id := range p.def(i).Needs {
		found = p.holder(p.find(id))
		if found >= 0 {
			break
		}
	}
	if p.holders == nil {
		p.holders = map[int]int{}
	}
	p.holders[i] = found
	return found
}

func (p *pass) isHolder(i int) bool {
	result := p.run.Steps[i].State
	unapproved := p.def(i).Block != nil && !result.Satisfies()
	return unapproved || !result.Terminal()
}

// dependenciesOfSkipped returns what a skipped step would have waited for, through other skipped steps. The result is
// memoized, because many steps can share it, and one tenant's large graph must not delay the runs of others.
func (p *pass) dependenciesOfSkipped(i int) []int {
	if got, ok := p.past[i]; ok {
		return got
	}
	var out []int
	seen := make([]bool, len(p.run.Steps))
	add := func(j int) {
		if !seen[j] {
			seen[j] = true
			out = append(out, j)
		}
	}
	for _, id := range slices.Backward(p.def(i).Needs) {
		j := p.find(id)
		if p.run.Steps[j].State != ci.StepSkipped {
			add(j)
			continue
		}
		for _, k := range p.dependenciesOfSkipped(j) {
			add(k)
		}
	}
	if p.past == nil {
		p.past = map[int][]int{}
	}
	p.past[i] = out
	return out
}

// find returns the index of a step. The state accepts only workflows whose needs exist.
func (p *pass) find(id string) int { return p.places()[id] }

func (p *pass) places() map[string]int {
	if p.place == nil {
		p.place = make(map[string]int, len(p.run.Steps))
		for i, s := range p.run.Steps {
			p.place[s.ID] = i
		}
	}
	return p.place
}

// Pending returns a function that lists the steps that a step waits for, in the file's order. The list is empty if
// the step waits only for an agent, or does not wait. The calls share their intermediate results.
func Pending(r *ci.Run) func(step string) []string {
	p := newPass(r, 0, nil)
	return func(step string) []string {
		i, ok := p.places()[step]
		if !ok || r.Steps[i].State != ci.StepPending {
			return nil
		}
		waits, _ := p.needs(i)
		slices.Sort(waits)
		out := make([]string, len(waits))
		for k, j := range waits {
			out[k] = r.Steps[j].ID
		}
		return out
	}
}

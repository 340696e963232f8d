package engine

import (
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// maxPrompt bounds a rendered prompt in bytes.
const maxPrompt = 4 << 10

// openStep starts a block or trigger step whose needs are met.
func (p *pass) openStep(i int) bool {
	s, def := p.run.Steps[i], p.def(i)
	op := &state.OpenStep{Run: p.run.ID, Step: s.ID, Generation: s.Generation}
	if def.Block != nil {
		prompt, err := expr.RenderPrompt(p.run, def)
		if err != nil {
			return p.end(i, ci.StepFailed, ci.ReasonExpression, err.Error(), "")
		}
		op.Message = ci.Cut(prompt, maxPrompt)
	}
	p.emit(i, op)
	return false
}

// opened handles a block or trigger step that waits for its decision or child.
func (p *pass) opened(i int) bool {
	s, def := p.run.Steps[i], p.def(i)
	if reason, ok := p.canceling(i); ok {
		return p.end(i, ci.StepCanceled, reason, "", "")
	}
	if (def.Block != nil || def.Actions != nil) && p.failedFast(i) {
		return p.end(i, ci.StepCanceled, ci.ReasonFailFast, "", "")
	}
	if def.Actions != nil {
		return false // its promotion expires
	}
	limit, end, reason, what := def.Timeout, ci.StepTimedOut, ci.ReasonTimeout, "its run did not finish"
	if def.Block != nil {
		limit, end, reason, what = def.Block.Timeout, ci.StepExpired, ci.ReasonNotApproved, "it was not approved"
	}
	if def.Deploy != nil {
		what = "its deployment did not finish"
	}
	if limit <= 0 || !p.due(s.Opened.Add(limit)) {
		return false
	}
	if def.SoftFail.Any {
		end = ci.StepSoftFailed
	}
	return p.end(i, end, reason, what+" within "+limit.String(), "")
}

// showBlocked makes the run blocked while it waits for nothing but decisions, and
// running again afterwards.
func (p *pass) showBlocked() {
	if p.run.Cancel != nil {
		return
	}
	blocked, active := false, len(p.ops) > 0
	for _, s := range p.run.Steps {
		blocked = blocked || s.State == ci.StepBlocked
		active = active || !s.State.Terminal() && s.State != ci.StepBlocked && s.State != ci.StepPending
		active = active || s.AwaitsLookup()
	}
	switch want := blocked && !active; {
	case want && p.run.State != ci.RunBlocked:
		p.ops = append(p.ops, &state.SetRun{Run: p.run.ID, State: ci.RunBlocked})
	case !want && p.run.State == ci.RunBlocked:
		p.ops = append(p.ops, &state.SetRun{Run: p.run.ID, State: ci.RunRunning})
	}
}

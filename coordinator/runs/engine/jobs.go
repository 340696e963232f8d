package engine

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// This file turns what package actions decides for the jobs of a GitHub Actions workflow into ops.

func (p *pass) jobs() *actions.Evaluator {
	if p.evaluator == nil {
		p.evaluator = actions.NewEvaluator(p.run)
	}
	return p.evaluator
}

// pendingJob is pending for a job. Its own condition says what a failed or skipped need means.
func (p *pass) pendingJob(i int) bool {
	if p.failedFast(i) {
		return p.end(i, ci.StepCanceled, ci.ReasonFailFast, "", "")
	}
	// After an expansion, the steps of this pass are out of date.
	if waits, _ := p.needs(i); len(waits) > 0 || p.expanded || p.heldBack(i) || p.deferExpressions() {
		return false
	}
	switch d := p.jobs().Decide(i); {
	case d.State != "":
		return p.end(i, d.State, d.Reason, d.Message, "")
	case d.Grown != nil:
		return p.expand(i, d)
	case d.Wait || !p.takeSlot(i) || !p.holds(i, d.Locks):
		return false
	case d.Environment != p.run.Steps[i].Environment && p.run.Steps[i].Environment != "":
		return p.end(i, ci.StepFailed, ci.ReasonDeployment, "the job's environment has changed while it waited; retry the job", "")
	case d.Environment != p.run.Steps[i].Environment: // the step is pending again once it has passed the gates
		p.emit(i, &state.OpenStep{Run: p.run.ID, Step: p.def(i).ID, Generation: p.run.Steps[i].Generation, Environment: d.Environment})
		return false
	default:
		p.emit(i, &state.QueueAttempt{
			Run: p.run.ID, Step: p.def(i).ID, Attempt: p.newID(), Generation: p.run.Steps[i].Generation,
			Resources: d.Resources, Placement: d.Placement,
		})
		return false
	}
}

// heldBack reports whether a job waits for its earlier attempt's upload, for a slot or for a lock. A pass need not
// evaluate the expressions of such jobs.
func (p *pass) heldBack(i int) bool {
	if slices.ContainsFunc(p.run.Locks, func(l ci.JobLock) bool { return l.State == ci.LockWaiting && actions.InScope(p.def(i), l.Scope) }) {
		p.takeSlot(i) // or the next combination would take its place in the group
		return true
	}
	return slices.ContainsFunc(p.run.Steps[i].Attempts, (*ci.Attempt).Live) || !p.def(i).Actions.Expands && !p.slotFree(i)
}

// expand stores the workflow with a job's computed combinations, and gives it to the run.
func (p *pass) expand(i int, d actions.Decision) bool {
	hash, parts, err := state.PackWorkflow(d.Grown)
	if err != nil {
		return p.end(i, ci.StepFailed, ci.ReasonExpression, err.Error(), "")
	}
	for k := range parts {
		p.emit(i, &parts[k])
	}
	p.expanded = true
	p.emit(i, &state.ExpandStep{
		Run: p.run.ID, Step: p.def(i).ID, Generation: p.run.Steps[i].Generation,
		From: p.run.WorkflowHash, To: hash, Combinations: d.Combinations,
	})
	return false
}

// holds reports whether the run holds a step's locks, and otherwise asks for the next one.
func (p *pass) holds(i int, locks []actions.Lock) bool {
	for _, lock := range locks {
		k := slices.IndexFunc(p.run.Locks, func(l ci.JobLock) bool { return l.Scope == lock.Scope })
		if k < 0 {
			p.unlock() // first, or this job could take the place of one that waits for a job which has just finished
			p.emit(i, &state.LockJob{Run: p.run.ID, Group: lock.Group, Scope: lock.Scope, Preempt: lock.Preempt})
		}
		if k < 0 || p.run.Locks[k].State != ci.LockHeld {
			return false
		}
	}
	return true
}

// superseded says in which concurrency group a newer job has taken a step's place, or returns "".
func (p *pass) superseded(i int) string {
	for _, l := range p.run.Locks {
		if (l.State == ci.LockPreempted || l.State == ci.LockSuperseded) && actions.InScope(p.def(i), l.Scope) {
			return fmt.Sprintf("a newer job has entered the concurrency group %q", l.Group)
		}
	}
	return ""
}

// unlock leaves the concurrency groups of the jobs that have finished. A finished run loses all its locks by itself.
func (p *pass) unlock() {
	for _, l := range p.run.Locks {
		if !slices.Contains(p.unlocked, l.Scope) && p.jobs().Finished(l.Scope) {
			p.unlocked = append(p.unlocked, l.Scope)
			p.ops = append(p.ops, &state.UnlockJob{Run: p.run.ID, Scope: l.Scope})
		}
	}
}

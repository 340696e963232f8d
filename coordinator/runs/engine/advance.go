// Package engine decides what a run does next: which steps are queued, retried or ended, and when the run finishes.
// Advance is that decision, as a pure function. Engine is the loop around it, and runs only on the leader.
package engine

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/skipwith"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// AcceptTimeout is how long an agent has to respond to an assignment.
const AcceptTimeout = 15 * time.Second

// Advance returns the ops that a run needs to continue, and the earliest time at which to call it again without a
// change (0: never). Call it after each change until it returns nothing: it returns an op again until that is
// applied. Apply the ops in order. If one is refused, so are those that depend on it.
//
// A run's expressions can take minutes in total. Once enough returns true, Advance leaves the remaining steps to the
// next call, which it requests immediately. enough may be nil.
func Advance(r *ci.Run, now ci.ClusterTime, newID func() ci.AttemptID, enough func() bool) (ops []state.Op, next ci.ClusterTime) {
	if r.State.Terminal() {
		return nil, 0
	}
	p := newPass(r, now, newID)
	p.enough = enough
	if p.open == 0 {
		p.finish()
		return p.ops, 0
	}
	if r.Held && r.Cancel == nil || p.cancelIfTimedOut() {
		return p.ops, 0
	}
	p.unlock()
	// The end of a step can unblock others, including earlier ones in the file.
	for again := true; again; {
		again = false
		for i := range p.run.Steps {
			if !p.run.Steps[i].State.Terminal() && !p.acted[i] {
				again = p.step(i) || again
			}
		}
	}
	if p.open == 0 {
		p.finish()
		return p.ops, 0
	}
	p.showBlocked()
	return p.ops, p.next
}

// pass is one call of Advance. It ends steps in a copy of the run, as its ops will, so that their dependents are
// decided in the same call instead of after the next commit.
type pass struct {
	run     *ci.Run
	now     ci.ClusterTime
	newID   func() ci.AttemptID
	enough  func() bool // leaves the remaining steps to the next pass; may be nil
	ops     []state.Op
	next    ci.ClusterTime
	place   map[string]int // the index of each step by ID; created on first use
	acted   []bool         // steps that got an op in this pass
	open    int            // the number of unfinished steps
	main    int            // the number of unfinished steps outside of finally
	failing bool           // a main step has failed without a retry in this pass
	failed  bool           // a main step had failed before this pass
	since   time.Time      // when the last of those finished
	seen    []int          // visit marks of the traversals of needs
	walk    int
	waits   []int            // the result of a traversal; reused as a buffer
	past    map[int][]int    // by skipped step, what it would have waited for
	slots   map[string][]int // by group, the steps that count against max_parallel
	holders map[int]int      // see holder
	skips   *skipwith.Rule   // created on first use
	copied  bool

	failures  map[string][]matrixFailure // by matrix with fail-fast
	evaluator *actions.Evaluator         // see jobs
	unlocked  []string                   // the scopes of the locks that were left
	expanded  bool                       // a step has added the combinations of its job
}

func newPass(r *ci.Run, now ci.ClusterTime, newID func() ci.AttemptID) *pass {
	c := *r
	p := &pass{run: &c, now: now, newID: newID, acted: make([]bool, len(r.Steps))}
	for i, s := range r.Steps {
		p.count(i, s)
	}
	return p
}

func (p *pass) count(i int, s *ci.StepRun) {
	fin := p.def(i).Finally
	if !s.State.Terminal() {
		p.open++
		if !fin {
			p.main++
		}
	}
	if s.State.Failing() {
		p.noteFailure(i, s.FinishedAt)
	}
	if fin || !s.State.Failing() {
		return
	}
	p.failed = true
	if s.FinishedAt.After(p.since) {
		p.since = s.FinishedAt
	}
}

func (p *pass) def(i int) *ci.Step { return &p.run.Workflow.Steps[i] }

// wake asks for another call at t.
func (p *pass) wake(t ci.ClusterTime) {
	if p.next == 0 || t < p.next {
		p.next = t
	}
}

// due reports whether t has been reached, and otherwise requests a call at t.
func (p *pass) due(t ci.ClusterTime) bool {
	if p.now >= t {
		return true
	}
	p.wake(t)
	return false
}

// deferExpressions reports whether a step's expressions are left to the next pass. Each pass emits at least one op,
// which guarantees progress.
func (p *pass) deferExpressions() bool {
	if len(p.ops) == 0 || p.enough == nil || !p.enough() {
		return false
	}
	p.wake(p.now + 2) // after the runs that have had no turn
	return true
}

func (p *pass) emit(i int, op state.Op) bool {
	p.ops = append(p.ops, op)
	p.acted[i] = true
	return true
}

// cancelIfTimedOut cancels a run that has exceeded its timeout. If its finally steps exceed the timeout again, it
// cancels those too.
func (p *pass) cancelIfTimedOut() bool {
	limit := p.run.Workflow.Timeout
	if limit <= 0 || p.run.State == ci.RunBlocked {
		return false
	}
	c := p.run.Cancel
	op := &state.CancelRun{Run: p.run.ID, Reason: ci.ReasonTimeout, Note: "the run took longer than " + limit.String()}
	switch {
	case c == nil && (p.run.Started == 0 || !p.due(p.run.Started.Add(limit))):
		return false
	case c != nil && (c.Hard || !p.due(c.At.Add(limit))):
		return false
	}
	op.Hard = c != nil
	p.ops = append(p.ops, op)
	return true
}

// canceling returns the reason if the step must stop with its run.
func (p *pass) canceling(i int) (ci.Reason, bool) {
	c := p.run.Cancel
	if p.superseded(i) != "" {
		return ci.ReasonSuperseded, true
	}
	if c != nil && p.run.Debug != nil {
		return c.Reason, true
	}
	// A held run has no place in its concurrency group, not even for its finally steps.
	if c == nil || !c.Hard && !p.run.Held && (p.def(i).Finally || p.def(i).Actions != nil && p.jobs().OutlivesCancel(i)) {
		return ci.ReasonNone, false
	}
	return c.Reason, true
}

// failedFast reports whether the failure of another step keeps this one from starting.
func (p *pass) failedFast(i int) bool {
	if p.matrixFailed(i) {
		return true
	}
	if !p.run.Workflow.FailFast || p.def(i).Finally || len(p.def(i).AllowFailure) > 0 {
		return false
	}
	return p.failing || p.failed && !p.retriedAfter(i, p.since)
}

// retriedAfter reports whether a user retried the step after the failure at the given time. A failure cancels all
// waiting steps in its own pass, so a step that still waits, or was queued later, was retried afterwards. Both times
// come from log entries.
func (p *pass) retriedAfter(i int, failed time.Time) bool {
	s := p.run.Steps[i]
	if s.Generation == 1 {
		return false
	}
	first := slices.IndexFunc(s.Attempts, func(a *ci.Attempt) bool { return a.Generation == s.Generation })
	return first < 0 || s.Attempts[first].QueuedAt.After(failed)
}

// step emits what a step needs next, and reports whether that can affect other steps.
func (p *pass) step(i int) bool {
	a := p.run.Steps[i].Last()
	switch {
	case p.run.Steps[i].Opened != 0:
		return p.opened(i)
	case a == nil:
		return p.pending(i)
	case decided(p.def(i), a):
		return !p.deferExpressions() && p.ended(i, a)
	default:
		return p.live(i, a)
	}
}

// decided reports whether an attempt's outcome counts: from its exit or, for a step with artifacts, from its final
// report. The artifacts of an attempt that was told to stop are not awaited.
func decided(def *ci.Step, a *ci.Attempt) bool {
	if def.DecidesAtFinal() && !stopRequested(a) {
		return a.State.Terminal()
	}
	return a.Decided() != 0
}

// stopRequested reports whether the attempt must stop without a retry. An agent's shutdown is no reason to give up
// its step.
func stopRequested(a *ci.Attempt) bool {
	return a.Want != ci.WantRun && a.WantReason != ci.ReasonAgentShutdown
}

// live handles an attempt that has no outcome yet.
func (p *pass) live(i int, a *ci.Attempt) bool {
	if reason, ok := p.canceling(i); ok {
		return p.stop(i, a, reason)
	}
	if a.State <= ci.AttemptAssigned && p.failedFast(i) || a.Outcome == 0 && p.matrixFailed(i) {
		return p.stop(i, a, ci.ReasonFailFast)
	}
	switch a.State {
	case ci.AttemptQueued:
		return p.expire(i, a)
	case ci.AttemptAssigned:
		if p.due(a.AssignedAt.Add(AcceptTimeout)) {
			s := p.run.Steps[i]
			return p.emit(i, &state.UnacceptAttempt{Run: p.run.ID, Step: s.ID, Attempt: a.ID, Fence: a.Fence})
		}
		return false
	default: // its agent is running it
		return false
	}
}

// stop ends a queued step, or asks the agent to stop its attempt.
func (p *pass) stop(i int, a *ci.Attempt, reason ci.Reason) bool {
	if a.State == ci.AttemptQueued {
		return p.end(i, ci.StepCanceled, reason, "", "")
	}
	want := ci.WantCancel
	if reason == ci.ReasonTimeout {
		want = ci.WantTimeout
	}
	if a.Want >= want {
		return false
	}
	return p.emit(i, &state.WantAttempt{Run: p.run.ID, Step: p.def(i).ID, Attempt: a.ID, Want: want, Reason: reason})
}

// expire ends a step that has exceeded its queue timeout. A retry's backoff does not count.
func (p *pass) expire(i int, a *ci.Attempt) bool {
	limit := p.def(i).QueueTimeout
	if limit <= 0 {
		limit = p.run.Workflow.QueueTimeout
	}
	if limit <= 0 || !p.due(max(a.QueuedSince, a.NotBefore).Add(limit)) {
		return false
	}
	st := ci.StepExpired
	if p.def(i).Placed(a).SoftFail.Any {
		st = ci.StepSoftFailed
	}
	return p.end(i, st, ci.ReasonQueueTimeout, "no agent took it within "+limit.String(), "")
}

// end ends a step in this pass's copy of the run, and emits the op that does the same.
func (p *pass) end(i int, st ci.StepState, reason ci.Reason, message string, result ci.AttemptID) bool {
	old := p.run.Steps[i]
	if reason == ci.ReasonSuperseded {
		message = cmp.Or(p.superseded(i), message)
	}
	p.emit(i, &state.EndStep{
		Run: p.run.ID, Step: old.ID, Generation: old.Generation,
		State: st, Reason: reason, Message: message, Result: result,
	})
	if !p.copied {
		p.run.Steps = append([]*ci.StepRun(nil), p.run.Steps...)
		p.copied = true
	}
	s := *old
	s.State, s.Reason, s.Message, s.Result = st, reason, message, result
	switch st {
	case ci.StepPassed, ci.StepSoftFailed:
		s.Outputs = state.Outputs(p.def(i), old.Attempt(result))
	case ci.StepSkipped:
		s.Outputs = nil
		p.past = nil // some traversals stopped at this step
		if p.def(i).Block != nil {
			p.skips = nil
		}
	default: // those of the last passed generation stay
	}
	p.run.Steps[i] = &s
	p.open--
	if st.Failing() {
		p.noteFailure(i, time.Time{})
	}
	if !p.def(i).Finally {
		p.main--
		p.failing = p.failing || st.Failing()
	}
	return true
}

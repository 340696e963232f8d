// Package engine decides what a run does next: which steps are queued, tried
// again, ended, and when the run itself is over. Advance is that decision, a
// pure function; Engine is the loop around it, which exists only on the leader.
package engine

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/internal/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// AcceptTimeout is how long an agent may leave an assignment without an answer.
const AcceptTimeout = 15 * time.Second

// Advance returns what has to be changed for the run to go on, and the earliest
// time at which it wants to be asked again though nothing changed (0: never).
// It is called again after each change until it returns nothing: whatever it
// returned and was not applied, it returns once more. Ops stand in the order in which
// they have to be applied; one that is refused takes along what follows from it.
//
// The expressions of a run may take minutes together. Once enough says so, where it is not
// nil, Advance leaves the other steps to the next call, for which it asks at once.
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
	if r.Held && r.Cancel == nil || p.overtime() {
		return p.ops, 0
	}
	p.unlock()
	// A step's end may let others go on, also earlier ones of the file.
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

// pass is one call of Advance. It works on a copy of the run, in which it ends
// steps as the ops it returns will, so that what follows a step is decided at
// once and not a turn of the log later.
type pass struct {
	run     *ci.Run
	now     ci.ClusterTime
	newID   func() ci.AttemptID
	enough  func() bool // the rest is for the next pass; nil for never
	ops     []state.Op
	next    ci.ClusterTime
	place   map[string]int // of the steps by id; made when needed
	acted   []bool         // steps that got an op in this pass
	open    int            // steps that are not over
	main    int            // those of them that are not in finally
	failing bool           // a main step has failed for good in this pass
	failed  bool           // one had before
	since   time.Time      // when the last that had ended
	seen    []int          // marks of walks over needs
	walk    int
	waits   []int            // what a walk found; kept between walks
	past    map[int][]int    // what steps that were left out would have waited for
	slots   map[string][]int // by group, the steps that count against max_parallel
	holders map[int]int      // see holder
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

// due reports whether t has come, and else asks to be called then.
func (p *pass) due(t ci.ClusterTime) bool {
	if p.now >= t {
		return true
	}
	p.wake(t)
	return false
}

// later reports whether the expressions of a step are left to the next pass. Each pass has
// something done, so that the last one comes.
func (p *pass) later() bool {
	if len(p.ops) == 0 || p.enough == nil || !p.enough() {
		return false
	}
	p.wake(p.now + 2) // behind the runs that had no turn
	return true
}

func (p *pass) emit(i int, op state.Op) bool {
	p.ops = append(p.ops, op)
	p.acted[i] = true
	return true
}

// overtime cancels a run whose time is up, and makes a canceled one whose
// finally steps take as long again end hard.
func (p *pass) overtime() bool {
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

// canceling returns why the step has to stop since its run does.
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

// failedFast reports whether the step may not begin since another failed.
func (p *pass) failedFast(i int) bool {
	if p.matrixFailed(i) {
		return true
	}
	if !p.run.Workflow.FailFast || p.def(i).Finally || len(p.def(i).AllowFailure) > 0 {
		return false
	}
	return p.failing || p.failed && !p.asked(i, p.since)
}

// asked reports whether somebody wants the step though others had failed: it was opened
// again after that. A failure gives up in its own pass what waits, so what still waits, or
// was queued after the last had failed, came after it. Both times are of the log's entries.
func (p *pass) asked(i int, failed time.Time) bool {
	s := p.run.Steps[i]
	if s.Generation == 1 {
		return false
	}
	first := slices.IndexFunc(s.Attempts, func(a *ci.Attempt) bool { return a.Generation == s.Generation })
	return first < 0 || s.Attempts[first].QueuedAt.After(failed)
}

// step does what a step needs next and reports whether that may matter to
// others.
func (p *pass) step(i int) bool {
	a := p.run.Steps[i].Last()
	switch {
	case p.run.Steps[i].Opened != 0:
		return p.opened(i)
	case a == nil:
		return p.pending(i)
	case decided(p.def(i), a):
		return !p.later() && p.ended(i, a)
	default:
		return p.live(i, a)
	}
}

// decided reports whether an attempt's outcome counts already: at its exit,
// for a step with artifacts at its final report. Nobody waits for the artifacts of
// one that is to stop.
func decided(def *ci.Step, a *ci.Attempt) bool {
	if def.DecidesAtFinal() && !unwanted(a) {
		return a.State.Terminal()
	}
	return a.Decided() != 0
}

// unwanted reports whether the attempt is to stop for good: an agent that has to go
// is no reason to give its step up.
func unwanted(a *ci.Attempt) bool {
	return a.Want != ci.WantRun && a.WantReason != ci.ReasonAgentShutdown
}

// live handles an attempt that is still under way.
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
	default: // its agent works on it
		return false
	}
}

// stop ends a step that still waits for an agent, or has its attempt stopped.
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

// expire gives up an attempt that no agent took for too long. The wait that a
// retry rule asks for does not count.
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

// end ends a step in this pass's copy of the run and asks for the same.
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
		p.past = nil // some went only as far as this step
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

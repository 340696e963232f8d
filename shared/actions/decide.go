package actions

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// Evaluator decides on the steps of one run. The run's steps may finish between its calls; any other
// change of the run needs a new Evaluator.
type Evaluator struct {
	run        *ci.Run
	members    map[string][]int
	outcomes   map[string]outcome // of finished jobs
	jobOutputs map[string]object
	// cancelWork is shared by all calls of OutlivesCancel, which the engine repeats while a run is being canceled.
	cancelWork int
}

// NewEvaluator returns an Evaluator for a run of a GitHub Actions workflow.
func NewEvaluator(r *ci.Run) *Evaluator {
	return &Evaluator{run: r, outcomes: map[string]outcome{}, jobOutputs: map[string]object{}}
}

func (e *Evaluator) path(i int) frames { return e.run.Workflow.Steps[i].Actions.Path }

// Decision says what becomes of a step. At most one of Wait, State, Grown and Placement is set.
type Decision struct {
	// Wait means that a job which it needs has not finished, or that a caller's max-parallel holds it back.
	// No expression was evaluated for it.
	Wait bool

	// State ends the step without an attempt.
	State   ci.StepState
	Reason  ci.Reason
	Message string

	// Grown is the run's workflow with the Combinations that the step has computed. It is the
	// run's own if they are unchanged.
	Grown        *ci.Workflow
	Combinations int

	// Placement queues the step, once the run holds its Locks.
	Placement *ci.ActionsPlacement
	Resources ci.Resources
	Locks     []Lock
	// Environment is the name in the job's key of that name, in lower case. Its gates come after the locks.
	Environment string
}

// Lock is a concurrency group that a step runs in, outermost first.
type Lock struct {
	Group, Scope string
	Preempt      bool
}

func failure(format string, args ...any) Decision {
	return Decision{State: ci.StepFailed, Reason: ci.ReasonExpression, Message: fmt.Sprintf(format, args...)}
}

// level is one job on a step's path.
type level struct {
	job  *ci.ActionsJob
	file *ci.ActionsFile
	path frames // up to and including the job's frame
	// outer is the scope of the file, and scope that of the job's combination.
	outer, scope scope
}

// descend evaluates the contexts of each job on a step's path, outermost first. It stops when visit returns false.
func (e *Evaluator) descend(i int, work *int, visit func(level) bool) error {
	if err := (scope{work: work}).charge(len(e.run.Actions.Payload)); err != nil {
		return err
	}
	s, err := rootScope(e.run, expr.Params(e.run, e.run.Steps[i].ID))
	if err != nil {
		return err
	}
	s.work = work
	path, files := e.path(i), e.run.Workflow.Actions.Files
	file := &files[0]
	for depth, f := range path {
		l := level{job: findJob(file, f.Job), file: file, path: path[:depth+1], outer: s}
		needs, err := e.jobsContext(s, path[:depth], file, l.job.Needs)
		if err != nil {
			return err
		}
		l.scope = s.with(object{"needs": ordered(needs, l.job.Needs)}).with(matrixContexts(l.job, f))
		if !visit(l) || depth == len(path)-1 {
			break
		}
		file = &files[l.job.Calls]
		if s, err = calledScope(l.scope, l.job, file); err != nil {
			return fmt.Errorf("job %s: %w", l.job.ID, err)
		}
	}
	return nil
}

// ready reports whether everything that a step's job and its callers need has finished.
func (e *Evaluator) ready(i int) bool {
	path, files := e.path(i), e.run.Workflow.Actions.Files
	file := &files[0]
	for depth, f := range path {
		job := findJob(file, f.Job)
		if e.ancestors(path[:depth], file, job).open {
			return false
		}
		file = &files[job.Calls]
	}
	return true
}

// Decide decides on a step whose Needs have finished.
func (e *Evaluator) Decide(i int) (d Decision) {
	path := e.path(i)
	if dropped(path) {
		return Decision{State: ci.StepSkipped, Reason: ci.ReasonIfFalse, Message: "the matrix no longer has this combination"}
	}
	if !e.ready(i) {
		return Decision{Wait: true}
	}
	if id := e.uncomputed(path); id != "" {
		return Decision{State: ci.StepSkipped, Reason: ci.ReasonIfFalse, Message: id + " has not computed this combination again"}
	}
	for depth := range len(path) - 1 {
		if !e.hasSlot(path[:depth+1]) {
			return Decision{Wait: true}
		}
	}
	var locks []Lock
	err := e.descend(i, new(int), func(l level) bool {
		d = e.leaveOut(l, e.condition(i, l))
		if d.State != "" {
			return false
		}
		last := len(l.path) == len(path)
		if last && e.run.Workflow.Steps[i].Actions.Expands {
			d = e.expand(l)
			return false
		}
		var err error
		if locks, err = e.addLocks(locks, l); err != nil {
			d = failure("concurrency: %v", err)
		} else if last {
			d = e.place(l)
		}
		return d.State == ""
	})
	if err != nil {
		return failure("%v", err)
	}
	if d.Placement != nil {
		d.Locks = locks
	}
	return d
}

// uncomputed returns the step that computes a matrix on a path, if it has not passed. The path is then left from an earlier try.
func (e *Evaluator) uncomputed(path frames) string {
	for depth, f := range path {
		for _, j := range e.under(jobKey(path[:depth], f.Job) + "/") { // the frame without a combination
			if s := e.run.Steps[j]; f.Key != "" && s.State != ci.StepPassed {
				return s.ID
			}
		}
	}
	return ""
}

// OutlivesCancel reports whether a step goes on although its run is being canceled, as a job with if: always() does.
// For a step that still waits, it reports whether that is possible.
func (e *Evaluator) OutlivesCancel(i int) bool {
	jobs, _ := jobsOn(e.run.Workflow.Actions, e.path(i))
	condition := jobs[len(jobs)-1].If
	if (scope{work: &e.cancelWork}).charge(actionsexpr.ParseCost*len(condition)) != nil {
		return false
	}
	node, err := actionsexpr.Parse(condition)
	if err != nil || !node.ChecksStatus() {
		return false
	}
	outlives := true
	if e.ready(i) {
		err = e.descend(i, &e.cancelWork, func(l level) bool {
			outlives = e.condition(i, l).State == ""
			return outlives
		})
	}
	return outlives && err == nil
}

// condition evaluates a job's if. It returns the zero Decision if the job runs.
func (e *Evaluator) condition(i int, l level) Decision {
	before, canceled := e.ancestors(l.path[:len(l.path)-1], l.file, l.job), e.run.Cancel != nil
	bypass := e.bypass(i, before.gates)
	alone := e.run.Steps[i].Override.Alone && before.gates.closed == "" && !e.computesEnvironment(i)
	if alone && l.job.If == "" {
		before = outcome{} // a user has asked for this step by name
	}
	if len(l.path) < len(e.path(i)) && e.begun(l.path) {
		canceled = false // the jobs of a reusable workflow that has begun decide for themselves
	}
	s := l.scope
	s.status = map[string]bool{
		"always": true, "success": before.result() == resultSuccess && !canceled, "failure": before.failed != "", resultCanceled: canceled,
	}
	switch runs, err := s.condition(l.job.If); {
	case err != nil:
		return failure("if: %v", err)
	case runs && bypass != "":
		return Decision{State: ci.StepFailed, Reason: ci.ReasonDeployment, Message: bypass}
	case runs && (before.unsupported == "" || before.failed != "" || canceled || alone):
		return Decision{}
	case runs: // a condition that accepts a skipped need would take a job that could not run for one that was not wanted
		return e.unsupportedNeed(l, before.unsupported)
	}
	// A condition that would be false anyway skips the job, whatever became of its needs. That is unknown
	// if it reads the results of a job that could not run.
	unknown := before.unsupported != "" && readsNeeds(l.job.If)
	s.status = map[string]bool{"always": true, "success": true}
	if runs, err := s.condition(l.job.If); err == nil && !runs && !unknown {
		return Decision{State: ci.StepSkipped, Reason: ci.ReasonIfFalse, Message: brief(l.job.If)}
	}
	for _, id := range []string{before.failed, before.canceled, before.blocked} {
		if id != "" {
			return Decision{State: ci.StepNotRun, Reason: ci.ReasonDependencyFailed, Message: id + " did not pass"}
		}
	}
	if before.unsupported != "" {
		return e.unsupportedNeed(l, before.unsupported)
	}
	if before.skipped != "" {
		return Decision{State: ci.StepSkipped, Reason: ci.ReasonIfFalse, Message: "it needs " + before.skipped + ", which was skipped"}
	}
	return Decision{State: ci.StepSkipped, Reason: ci.ReasonIfFalse, Message: brief(l.job.If)}
}

// unsupportedNeed ends a job that needs the step id, which Slipway could not run.
func (e *Evaluator) unsupportedNeed(l level, id string) Decision {
	if own := e.place(l); own.Reason == ci.ReasonUnsupported {
		return own
	}
	return Decision{State: ci.StepNotRun, Reason: ci.ReasonHeldBack, Message: "it needs " + id + ", which was not run; run or link with --leave-out-unsupported"}
}

func readsNeeds(condition string) bool {
	return slices.ContainsFunc(references("${{"+condition+"}}"), func(ref actionsexpr.Reference) bool { return ref.Context == "needs" })
}

// begun reports whether a step below a path has been queued in its present generation.
func (e *Evaluator) begun(path frames) bool {
	return slices.ContainsFunc(e.under(pathKey(path)), func(i int) bool { return e.run.Steps[i].Last() != nil })
}

// Finished reports whether all steps in the scope of a lock have finished.
func (e *Evaluator) Finished(scope string) bool {
	return !e.outcomeOf(strings.TrimSuffix(scope, calledSuffix)).open
}

// InScope reports whether a step belongs to the scope of a lock.
func InScope(s *ci.Step, scope string) bool {
	return strings.HasPrefix(pathKey(s.Actions.Path), strings.TrimSuffix(scope, calledSuffix))
}

// hasSlot applies max-parallel to a combination of a job that calls a reusable workflow. Combinations start in order.
func (e *Evaluator) hasSlot(path frames) bool {
	depth := len(path) - 1
	own := path[depth]
	if own.MaxParallel == 0 || e.begun(path) {
		return true
	}
	open, ahead, count := map[string]bool{}, map[string]bool{}, 0
	for _, j := range e.under(jobKey(path[:depth], own.Job)) {
		f, s := e.path(j)[depth], e.run.Steps[j]
		if f.Key == "" || open[f.Key] && ahead[f.Key] {
			continue
		}
		open[f.Key], ahead[f.Key] = open[f.Key] || !s.State.Terminal(), ahead[f.Key] || f.Index < own.Index || s.Last() != nil
		if open[f.Key] && ahead[f.Key] {
			if count++; count == own.MaxParallel {
				return false
			}
		}
	}
	return true
}

// FailFast returns the matrices in which a failure cancels a step, each with the step's combination.
func FailFast(s *ci.Step) map[string]string {
	if s.Actions == nil {
		return nil
	}
	matrices := map[string]string{}
	for depth, f := range s.Actions.Path {
		if f.FailFast && !f.Dropped {
			matrices[jobKey(s.Actions.Path[:depth], f.Job)] = f.Key
		}
	}
	return matrices
}

// expand computes a job's matrix. Steps of an earlier computation keep their place and id.
func (e *Evaluator) expand(l level) Decision {
	all, err := combinations(l.job, l.scope)
	if err != nil {
		return failure("strategy: %v", err)
	}
	w, key := e.run.Workflow, jobKey(l.path[:len(l.path)-1], l.job.ID)
	plan, count := newLayout(w.Actions, w.Steps), len(all)
	for _, old := range plan.matrices[key] {
		if !slices.ContainsFunc(all[:count], func(f ci.ActionsFrame) bool { return f.Key == old.Key }) {
			old.Dropped = true
			all = append(all, old)
		}
	}
	plan.matrices[key] = all
	if plan.addFile(&w.Actions.Files[0], origin{}); plan.err != nil {
		return failure("strategy: %v", plan.err)
	}
	place := make(map[string]int, len(w.Steps))
	for i := range w.Steps {
		place[w.Steps[i].ID] = i - len(w.Steps)
	}
	slices.SortStableFunc(plan.steps, func(a, b ci.Step) int { return place[a.ID] - place[b.ID] })
	grown := *w
	grown.Steps = plan.steps
	return Decision{Grown: &grown, Combinations: count}
}

// calledSuffix distinguishes the lock of a reusable workflow from that of the job which calls it.
const calledSuffix = "workflow"

// addLocks adds the concurrency groups of a called file and of its job.
func (e *Evaluator) addLocks(locks []Lock, l level) ([]Lock, error) {
	add := func(c *ci.ActionsConcurrency, s scope, key string) error {
		if c == nil {
			return nil
		}
		group, preempt, err := concurrency(e.run, c, s)
		if err == nil && slices.ContainsFunc(locks, func(outer Lock) bool { return outer.Group == group }) {
			return fmt.Errorf("the job would wait for its own caller, which holds the group %q", group)
		}
		if group != "" {
			locks = append(locks, Lock{group, key, preempt})
		}
		return err
	}
	if len(l.path) > 1 {
		if err := add(l.file.Concurrency, l.outer, pathKey(l.path[:len(l.path)-1])+calledSuffix); err != nil {
			return nil, err
		}
	}
	err := add(l.job.Concurrency, l.scope, pathKey(l.path))
	return locks, err
}

package actions

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// The values of needs.JOB.result.
const (
	resultSuccess  = "success"
	resultFailure  = "failure"
	resultCanceled = "cancelled" //nolint:misspell // GitHub's spelling
	resultSkipped  = "skipped"
)

// outcome sums up steps. The order is that of precedence.
type outcome struct {
	open bool // a step has not finished
	// Each of these is the id of one step that ended so.
	failed, canceled, unsupported, blocked, skipped string
	gates                                           gateOutcome
}

func (o outcome) result() string {
	switch {
	case o.failed != "":
		return resultFailure
	case o.canceled != "":
		return resultCanceled
	case o.unsupported != "" || o.blocked != "" || o.skipped != "":
		return resultSkipped
	}
	return resultSuccess
}

func (o outcome) and(p outcome) outcome {
	return outcome{
		o.open || p.open, cmp.Or(o.failed, p.failed), cmp.Or(o.canceled, p.canceled),
		cmp.Or(o.unsupported, p.unsupported), cmp.Or(o.blocked, p.blocked), cmp.Or(o.skipped, p.skipped),
		o.gates.and(p.gates),
	}
}

// under returns the indexes of the steps below a pathKey or jobKey, without those of dropped combinations.
func (e *Evaluator) under(key string) []int {
	if e.members == nil {
		e.members = map[string][]int{}
		for i := range e.run.Workflow.Steps {
			path := e.path(i)
			for depth := 0; depth < len(path) && !dropped(path); depth++ {
				for _, key := range []string{jobKey(path[:depth], path[depth].Job), pathKey(path[:depth+1])} {
					e.members[key] = append(e.members[key], i)
				}
			}
		}
	}
	return e.members[key]
}

func dropped(path frames) bool {
	return slices.ContainsFunc(path, func(f ci.ActionsFrame) bool { return f.Dropped })
}

// outcomeOf sums up a job. A step that a user or the link has left out counts as passed, as in a native workflow.
func (e *Evaluator) outcomeOf(key string) (o outcome) {
	if known, ok := e.outcomes[key]; ok {
		return known
	}
	ran := false
	for _, i := range e.under(key) {
		switch s := e.run.Steps[i]; {
		case !s.State.Terminal():
			return outcome{open: true}
		case s.State.Failing():
			o.failed = cmp.Or(o.failed, s.ID)
		case s.State == ci.StepCanceled:
			o.canceled = cmp.Or(o.canceled, s.ID)
		case s.State == ci.StepNotRun && (s.Reason == ci.ReasonUnsupported || s.Reason == ci.ReasonHeldBack):
			o.unsupported = cmp.Or(o.unsupported, s.ID)
		case s.State == ci.StepNotRun:
			o.blocked = cmp.Or(o.blocked, s.ID)
		case s.State == ci.StepSkipped && s.Reason == ci.ReasonIfFalse:
			o.skipped = cmp.Or(o.skipped, s.ID)
		default:
			ran = ran || s.State == ci.StepSkipped || !e.run.Workflow.Steps[i].Actions.Expands
		}
	}
	o.gates = e.gatesOf(key)
	if ran { // a reusable workflow may skip some of its jobs
		o.skipped = ""
	}
	e.outcomes[key] = o
	return o
}

// ancestors sums up all jobs that a job needs, directly or not. The status functions read that.
func (e *Evaluator) ancestors(parent frames, file *ci.ActionsFile, job *ci.ActionsJob) (o outcome) {
	key := "<" + jobKey(parent, job.ID)
	if known, ok := e.outcomes[key]; ok {
		return known
	}
	for _, id := range job.Needs {
		if o = o.and(e.outcomeOf(jobKey(parent, id))); !o.open {
			o = o.and(e.ancestors(parent, file, findJob(file, id)))
		}
		if o.open {
			return o
		}
	}
	e.outcomes[key] = o
	return o
}

// jobsContext returns needs or jobs, for some jobs of the file that parent calls. s is that file's scope.
func (e *Evaluator) jobsContext(s scope, parent frames, file *ci.ActionsFile, ids []string) (object, error) {
	out := make(object, len(ids))
	for _, id := range ids {
		outputs, err := e.outputs(s, parent, file, findJob(file, id))
		if err != nil {
			return nil, err
		}
		out[id] = object{"result": e.outcomeOf(jobKey(parent, id)).result(), "outputs": outputs}
	}
	return out, nil
}

// outputs returns those of a finished job. Of several combinations, the last with a value wins.
// As on GitHub, the combinations of a reusable workflow count only if they have succeeded.
func (e *Evaluator) outputs(s scope, parent frames, file *ci.ActionsFile, job *ci.ActionsJob) (object, error) {
	key := jobKey(parent, job.ID)
	if known, ok := e.jobOutputs[key]; ok {
		return known, nil
	}
	out, seen := object{}, map[string]bool{}
	for _, i := range e.under(key) {
		path, step := e.path(i)[:len(parent)+1], e.run.Steps[i]
		result := step.Attempt(step.Result)
		if result == nil || step.State == ci.StepSkipped || seen[pathKey(path)] {
			continue
		}
		seen[pathKey(path)] = true
		calledByMatrix := job.Calls != 0 && path[len(parent)].Total > 0
		if o := e.outcomeOf(pathKey(path)); calledByMatrix && (o.failed != "" || o.canceled != "") {
			continue
		}
		values := map[string]string{}
		for _, name := range job.Outputs {
			values[name] = result.Outputs[name]
		}
		if job.Calls != 0 {
			var err error
			if values, err = e.calledOutputs(s, path, file, job); err != nil {
				return nil, fmt.Errorf("the outputs of job %s: %w", job.ID, err)
			}
		}
		for name, value := range values {
			if value != "" {
				out[name] = value
			}
		}
	}
	e.jobOutputs[key] = out
	return out, nil
}

// calledOutputs evaluates the outputs of the reusable workflow that the last frame of path calls.
func (e *Evaluator) calledOutputs(s scope, path frames, file *ci.ActionsFile, job *ci.ActionsJob) (map[string]string, error) {
	called := &e.run.Workflow.Actions.Files[job.Calls]
	if len(called.Outputs) == 0 {
		return nil, nil
	}
	needs, err := e.jobsContext(s, path[:len(path)-1], file, job.Needs)
	if err != nil {
		return nil, err
	}
	if s, err = calledScope(s.with(object{"needs": needs}).with(matrixContexts(job, path[len(path)-1])), job, called); err != nil {
		return nil, err
	}
	var ids []string
	for i := range called.Jobs {
		ids = append(ids, called.Jobs[i].ID)
	}
	jobs, err := e.jobsContext(s, path, called, ids)
	if err != nil {
		return nil, err
	}
	s, out := s.with(object{"jobs": jobs}), map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(called.Outputs)) {
		if out[name], err = s.text(called.Outputs[name]); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return out, nil
}

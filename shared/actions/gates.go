package actions

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A job with an environment often stands for the approval of the jobs that need it. Skipping it, or
// retrying one of those alone, must not replace that approval.

// gateOutcome sums up finished steps. Each field is the id of one step, or empty.
type gateOutcome struct {
	closed   string // it has an environment, and did not pass
	bypassed string // it has an environment, and a user or the link left it out
	omitted  string // a user left it out
	excluded string // it ended with ci.ReasonExcluded
}

func (g gateOutcome) and(h gateOutcome) gateOutcome {
	return gateOutcome{cmp.Or(g.closed, h.closed), cmp.Or(g.bypassed, h.bypassed), cmp.Or(g.omitted, h.omitted), cmp.Or(g.excluded, h.excluded)}
}

// jobOf returns the innermost job of a step.
func (e *Evaluator) jobOf(i int) *ci.ActionsJob {
	jobs, _ := jobsOn(e.run.Workflow.Actions, e.path(i))
	return jobs[len(jobs)-1]
}

// hasEnvironment reports whether a job, or one that it calls, has an environment. seen has the files that were searched.
func (e *Evaluator) hasEnvironment(job *ci.ActionsJob, seen map[int]bool) bool {
	if job.Calls == 0 || seen[job.Calls] {
		return job.Environment != ""
	}
	seen[job.Calls] = true
	called := e.run.Workflow.Actions.Files[job.Calls].Jobs
	return slices.ContainsFunc(called, func(inner ci.ActionsJob) bool { return e.hasEnvironment(&inner, seen) })
}

func (e *Evaluator) computesEnvironment(i int) bool { return hasExpression(e.jobOf(i).Environment) }

// gatesOf sums up a finished job.
func (e *Evaluator) gatesOf(key string) (g gateOutcome) {
	admitted := map[string]bool{} // by the text of the key environment
	for _, i := range e.under(key) {
		if s := e.run.Steps[i]; s.State == ci.StepPassed && s.Environment != "" {
			admitted[e.jobOf(i).Environment] = true
		}
	}
	for _, i := range e.under(key) {
		s := e.run.Steps[i]
		byUser := s.Reason == ci.ReasonSkippedByUser || s.Reason == ci.ReasonNotSelected
		if byUser {
			g.omitted = s.ID
		}
		if s.Reason == ci.ReasonExcluded {
			g.excluded = s.ID
		}
		if s.State == ci.StepPassed || !e.hasEnvironment(e.jobOf(i), map[int]bool{}) {
			continue
		}
		g.closed = s.ID
		unadmitted := s.Reason == ci.ReasonLeftOut && !admitted[e.jobOf(i).Environment]
		if byUser || unadmitted || s.Reason == ci.ReasonExcluded || s.Reason == ci.ReasonUntried {
			g.bypassed = s.ID
		}
	}
	return g
}

// bypass says how a step would avoid the gates of an environment after such needs, or returns "".
func (e *Evaluator) bypass(i int, needs gateOutcome) string {
	switch {
	case needs.bypassed != "":
		return "it needs " + needs.bypassed + ", which has an environment and cannot be skipped"
	case needs.excluded != "" && e.jobOf(i).Environment != "":
		return "it has an environment and needs " + needs.excluded + ", which was left out"
	case needs.omitted != "" && e.computesEnvironment(i):
		return "its environment may depend on " + needs.omitted + ", which a user skipped"
	}
	return ""
}

// typeEnvironment is the type of an input that names an environment. Its value is a string.
const typeEnvironment ci.ParamType = "environment"

// WithEnvironments returns a copy of a workflow in which each such input is a choice of the environments and its default.
func WithEnvironments(w *ci.Workflow, environments []string) *ci.Workflow {
	out := *w
	out.Params = slices.Clone(w.Params)
	for _, input := range w.Actions.Files[0].Inputs {
		i := slices.IndexFunc(out.Params, func(p ci.Param) bool { return p.Name == input.Name })
		if input.Type != typeEnvironment || i < 0 {
			continue
		}
		out.Params[i].Type = ci.ParamChoice
		out.Params[i].Options = slices.Clone(environments)
		if input.Default != "" && !slices.Contains(environments, input.Default) {
			out.Params[i].Options = append(out.Params[i].Options, input.Default)
		}
	}
	return &out
}

// Package evidence decides whether a run shows that its workflow's work was done. Required checks,
// the merge queue, releases and badges all ask Of. The package also decides which steps if_changed may skip.
package evidence

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Verdict lists why the present results of a run are no evidence. The zero value is full evidence.
type Verdict struct {
	// Altered says how a person has left out or changed a part of the work.
	Altered string
	// NotRun says which work did not run for another reason than unchanged sources or the workflow's own conditions.
	NotRun string
	// Input describes the input that the run was started with or has inherited. A release carries it to its gates.
	Input string
}

// Of judges a run. Of one that has not finished, it judges the steps so far.
func Of(r *ci.Run) Verdict {
	v := Verdict{Altered: altered(r), NotRun: cmp.Or(missing(r), noWork(r))}
	// A block step exists to ask for its fields, so they count only where they may have turned work off.
	conditional := slices.ContainsFunc(r.Steps, func(s *ci.StepRun) bool { return s.Reason == ci.ReasonIfFalse })
	for _, in := range r.ManualInputs() {
		atStart := in.Run != "" || in.Kind == ci.InputParams || in.Kind == ci.InputEnvironment
		if atStart || (in.Kind == ci.InputFields && conditional) {
			v.Input = in.String()
			break
		}
	}
	return v
}

func altered(r *ci.Run) string {
	if r.Debug != nil {
		return "it is a debug run"
	}
	unmet := func(need string) bool { return !r.Step(need).State.Satisfies() }
	for i, s := range r.Steps {
		switch {
		case s.State == ci.StepSkipped && (s.Reason == ci.ReasonSkippedByUser || s.Reason == ci.ReasonNotSelected):
			return "a user skipped step " + s.ID
		case s.Last() != nil && s.Last().Shell:
			return "a user opened a shell in step " + s.ID
		case len(s.Override.Params) > 0:
			return "step " + s.ID + " was retried with other parameters"
		case len(s.Override.Env) > 0:
			return "step " + s.ID + " was retried with other variables"
		case s.Override.Alone && slices.ContainsFunc(r.Workflow.Steps[i].Needs, unmet):
			return "step " + s.ID + " was retried although a step before it did not pass"
		}
	}
	return stale(r)
}

// stale finds a result that may rest on the outputs of a shell or a retry with input, which a plain retry has since replaced.
func stale(r *ci.Run) string {
	retried := slices.ContainsFunc(r.Manual, func(in ci.ManualInput) bool {
		return in.Run == "" && (in.Kind == ci.InputRetryEnv || in.Kind == ci.InputRetryParams || in.Kind == ci.InputShell)
	})
	if !retried {
		return ""
	}
	for i, s := range r.Steps {
		result := s.Attempt(s.Result)
		for _, id := range r.Workflow.Steps[i].Needs {
			need := r.Step(id).Last()
			if result != nil && need != nil && need.Fence > result.Fence {
				return "step " + s.ID + " has not run since step " + id + " was retried"
			}
		}
	}
	return ""
}

// missing finds work that the workflow asks for, and that was not done on this commit.
func missing(r *ci.Run) string {
	for _, s := range r.Steps {
		unsupported := s.State == ci.StepNotRun && s.Reason == ci.ReasonUnsupported
		if unsupported || s.Reason == ci.ReasonExcluded {
			return s.ID + " did not run: " + s.Message
		}
		if s.ChildGap.Missing != "" && s.State != ci.StepSkipped {
			return s.ChildGap.Missing
		}
	}
	return ""
}

// noWork says why no step has worked on the commit, or has passed before with the same files.
func noWork(r *ci.Run) string {
	if len(r.Steps) == 0 {
		return ""
	}
	why := "every step was skipped"
	for i, s := range r.Steps {
		executed := s.State != ci.StepSkipped && s.State != ci.StepNotRun && !r.Workflow.Steps[i].Finally
		switch {
		case executed && s.ChildGap.NoWork != "":
			why = "no step has worked on this commit: " + s.ChildGap.NoWork
		case executed:
			return ""
		case slices.Contains(r.Unchanged, s.ID) && !r.Filtered[s.ID].NoWork:
			return ""
		}
	}
	return why
}

// Package tryjobs divides the jobs of a workflow between the two runs of a try: that of the pull request, and that of the push.
//
// A job that both events would run in the same way runs once. It runs twice only if both runs have other jobs that need it.
package tryjobs

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Job is a job of a GitHub Actions workflow's own file, or a native step.
type Job struct {
	ID string
	// Name selects it on the command line. The steps of a matrix share a name.
	Name  string
	Needs []string
	Steps []string
	// CleansUp marks a step under finally, which belongs to every run.
	CleansUp bool
}

// Set has the IDs of jobs.
type Set = map[string]bool

// Comparison says what the two events would do with each job.
type Comparison struct {
	// Pull and Push have the jobs that the event may run.
	Pull, Push Set
	// Differs has the jobs that may do something else for each event.
	Differs Set
}

// WithNeeds returns the jobs that are wanted, and all that they need.
func WithNeeds(jobs []Job, wanted func(Job) bool) Set {
	needs := map[string][]string{}
	var pending []string
	for _, job := range jobs {
		needs[job.ID] = job.Needs
		if wanted(job) {
			pending = append(pending, job.ID)
		}
	}
	set := Set{}
	for ; len(pending) > 0; pending = pending[1:] {
		if !set[pending[0]] {
			set[pending[0]] = true
			pending = append(pending, needs[pending[0]]...)
		}
	}
	return set
}

// Divide returns the jobs of each event's run, among those that are selected. A run that is not needed gets nil.
// The pull request's run keeps the jobs that neither event runs, so that the try reports why.
func Divide(jobs []Job, selected Set, c Comparison) (pull, push Set) {
	differs := withDependents(jobs, func(job Job) bool { return c.Differs[job.ID] || c.Pull[job.ID] != c.Push[job.ID] })
	push = WithNeeds(jobs, func(job Job) bool { return selected[job.ID] && c.Push[job.ID] && differs[job.ID] && !job.CleansUp })
	if len(push) == 0 {
		return selected, nil
	}
	moved := func(job Job) bool { return push[job.ID] && !differs[job.ID] }
	pull = WithNeeds(jobs, func(job Job) bool { return selected[job.ID] && c.Pull[job.ID] && !moved(job) && !job.CleansUp })
	if len(pull) == 0 {
		for _, job := range jobs {
			push[job.ID] = push[job.ID] || selected[job.ID] && !c.Push[job.ID]
		}
		return nil, push
	}
	for _, job := range jobs {
		pull[job.ID] = pull[job.ID] || selected[job.ID] && !c.Pull[job.ID]
	}
	return pull, push
}

// withDependents returns the jobs that match, and all that need one.
func withDependents(jobs []Job, matches func(Job) bool) Set {
	dependents := map[string][]string{}
	for _, job := range jobs {
		for _, need := range job.Needs {
			dependents[need] = append(dependents[need], job.ID)
		}
	}
	reversed := slices.Clone(jobs)
	for i := range reversed {
		reversed[i].Needs = dependents[reversed[i].ID]
	}
	return WithNeeds(reversed, matches)
}

// Skipped returns the steps of the jobs that a run does not have.
func Skipped(jobs []Job, has Set) (steps []string) {
	for _, job := range jobs {
		if !has[job.ID] && !job.CleansUp {
			steps = append(steps, job.Steps...)
		}
	}
	return steps
}

// Of returns the jobs of a workflow.
func Of(w *ci.Workflow) (jobs []Job) {
	if w.Actions == nil {
		for i := range w.Steps {
			s := &w.Steps[i]
			jobs = append(jobs, Job{ID: s.ID, Name: cmp.Or(s.Group(), s.ID), Needs: s.Needs, Steps: []string{s.ID}, CleansUp: s.Finally})
		}
		return jobs
	}
	steps := map[string][]string{}
	for i := range w.Steps {
		job := w.Steps[i].Actions.Path[0].Job
		steps[job] = append(steps[job], w.Steps[i].ID)
	}
	for _, job := range w.Actions.Files[0].Jobs {
		jobs = append(jobs, Job{ID: job.ID, Name: job.ID, Needs: job.Needs, Steps: steps[job.ID]})
	}
	return jobs
}

package submit

import (
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// ErrSkipped is the refusal that Request.UnlessSkipped asks for.
var ErrSkipped = ci.Errorf(ci.Invalid, "the conditions of all jobs are false")

// bindActions completes a run of a GitHub Actions workflow, and replaces the request's workflow by the run's.
func bindActions(v *state.View, req *Request, run *ci.Run) (err error) {
	draft := *run
	draft.Workflow, draft.Actions, draft.CreatedBy = req.Workflow, req.Actions, req.Actor
	defaultBranch := ""
	for _, link := range v.ReposOf(run.Tenant) {
		if repo := ci.CanonicalRepo(run.Source.Repo); link.URL == run.Source.Repo || repo != "" && ci.CanonicalRepo(link.URL) == repo {
			defaultBranch = link.DefaultBranch
		}
	}
	if err := actions.Bind(&draft, req.Params, state.ActionsSettingsOf(v).Runners, defaultBranch); err != nil {
		return err
	}
	if link := state.LinkOf(v, run); link != nil {
		draft.Actions.LeaveOutUnsupported = link.LeaveOutUnsupported
		draft.Actions.LeaveOut = link.LeaveOut
	}
	draft.Actions.ExcludeUnsupported = req.ExcludeUnsupported
	if req.UnlessSkipped && actions.SkipsAllJobs(draft) {
		return ErrSkipped
	}
	run.Warnings = actions.ClusterWarnings(run.Warnings, draft.Actions.Runners)
	req.Workflow, run.Actions, run.Group = draft.Workflow, draft.Actions, draft.Group
	run.WorkflowHash, err = state.HashWorkflow(req.Workflow)
	return err
}

// withEnvironments limits the inputs of the type environment to the cluster's environments.
func withEnvironments(v *state.View, w *ci.Workflow) *ci.Workflow {
	if w == nil || w.Actions == nil {
		return w
	}
	var names []string
	for _, e := range v.Environments() {
		names = append(names, e.Name)
	}
	return actions.WithEnvironments(w, names)
}

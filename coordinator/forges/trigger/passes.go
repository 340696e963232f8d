package trigger

import (
	"context"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/delivery/evidence"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/sources"
)

// addChanges gives a request what if_changed needs: the files that its event has changed, and
// which of the steps that they do not concern have passed with the commit's files.
func (w *worker) addChanges(ctx context.Context, req *submit.Request, changed []string) error {
	req.Changes = &submit.Changes{Paths: changed}
	req.Passed = map[string]ci.FilteredStep{}
	open := sources.Unmatched(req.Workflow, changed)
	if len(open) == 0 {
		return nil
	}
	subject := evidence.Subject{Ref: req.Source.Ref, Protected: req.Trust == ci.TrustProtected}
	if req.Trigger.PullRequest != 0 {
		subject.Ref = ci.PullRef(req.Trigger.PullRequest)
		subject.Base = forge.BranchPrefix + req.Trigger.BaseBranch
	}
	filtered := evidence.Filtered(req.Workflow)
	missing := missingSecrets(w.view(), req)
	for _, pass := range evidence.Candidates(state.PassesOf(w.view(), w.id, req.Trigger.File), subject) {
		covers := func(id string) bool {
			_, found := req.Passed[id]
			same := pass.Steps[id].Definition == filtered[id].Definition && pass.Steps[id].MissingSecrets == missing[id]
			return !found && same && slices.Contains(open, id)
		}
		if !slices.ContainsFunc(open, covers) {
			continue
		}
		since, err := w.forge.Changes(ctx, w.repo().Name, pass.Commit, req.Source.SHA)
		if reconcile.Temporary(err) {
			return err
		}
		if err != nil || since.Incomplete { // the commit is gone, or too far away
			continue
		}
		for _, id := range sources.Unmatched(req.Workflow, since.Paths) {
			if covers(id) && !w.files.changesChild(req.Workflow.Step(id), since.Paths) {
				req.Passed[id] = pass.Steps[id]
			}
		}
	}
	return nil
}

// missingSecrets returns the ci.FilteredStep.MissingSecrets that each step of a request would have now.
func missingSecrets(v *state.View, req *submit.Request) map[string]string {
	run := &ci.Run{Tenant: req.Tenant, Trust: req.Trust, Trigger: req.Trigger}
	missing := map[string]string{}
	for i := range req.Workflow.Steps {
		step := &req.Workflow.Steps[i]
		missing[step.ID] = strings.Join(state.MissingSecrets(v, run, step, v.Stamp().Cluster), " ")
	}
	return missing
}

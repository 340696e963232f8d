package api

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// supplier describes the caller who gives values to an existing run: parameters, or the fields of block if that is set.
func (a *API) supplier(ctx context.Context, r *ci.Run, block string, values map[string]string) (*state.Supplier, error) {
	by := &state.Supplier{Admin: a.cfg.Caller(ctx).roleIn(r.Tenant) == ci.RoleAdmin}
	params := r.Workflow.Params
	if block != "" {
		params = r.Workflow.Step(block).Block.Fields
	}
	free := ci.FreeTextNames(params, values)
	if by.Admin || len(free) == 0 {
		return by, nil
	}
	step := submit.SelectedImage(a.cfg.Store.View(), r, block, free)
	// A promotion's run has its environment's secrets at any trust level.
	if step != nil && block != "" && r.Promotion() != nil {
		return nil, ci.FieldErrorf(ci.Forbidden, "fields", "the field %s can select the image of step %s, which has the secrets of %s; "+
			"ask a tenant admin to approve, or limit the field with options or a pattern", free[0], step.ID, r.Environment)
	}
	by.Unprotect = step != nil
	return by, nil
}

// checkSkip keeps a user from changing what a promotion's workflow does to its environment.
// A skip in a verification needs no refusal, because it fails the verification.
func checkSkip(r *ci.Run) error {
	if p := r.Promotion(); p != nil && p.Phase != string(promotion.Verifying) {
		return ci.Errorf(ci.Forbidden,
			"cannot skip a step of run %s, which deploys promotion %s; use `slipway promotion cancel %[2]s`", r.ID, p.ID)
	}
	return nil
}

// checkContributor refuses the approval of a block step with not_author by a user who has contributed to the run.
func (a *API) checkContributor(ctx context.Context, r *ci.Run, block *ci.Step) error {
	if allow := block.Block.Allow; allow == nil || !allow.NotAuthor {
		return nil
	}
	users, err := a.cfg.Pipelines.RunContributors(ctx, r, block.ID)
	if user := a.cfg.Caller(ctx).owner(); err == nil && slices.Contains(users, user) {
		return ci.Errorf(ci.Forbidden, "%s has contributed to this run, and the step needs another user's approval", user)
	}
	return err
}

package api

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// retryPromotion serves RetryRun for the run of a promotion. Such a run has an environment's secrets, so it does not
// run again itself: its promotion is requested again, through the gates.
func (a *API) retryPromotion(ctx context.Context, r *ci.Run, op *state.RetryRun, key string) (*pb.RetryRunResponse, error) {
	v := a.cfg.Store.View()
	if len(op.Params)+len(op.Env) > 0 {
		return nil, ci.FieldErrorf(ci.Invalid, "params",
			"cannot retry run %s with other parameters or variables: it belongs to promotion %s", r.ID, r.Promotion().ID)
	}
	if op.Mode == state.RetryFailed && r.State == ci.RunPassed {
		p := v.Promotion(r.Promotion().ID)
		if p != nil && !p.State.Failing() {
			return nil, ci.Errorf(ci.Conflict, "cannot retry run %s: no step has failed; name a step to repeat its promotion anyway", r.ID)
		}
	}
	req, err := pipeline.RetryOfRun(v, r)
	if err != nil {
		return nil, err
	}
	req.IdempotencyKey = key
	p, err := a.requestPromotion(ctx, req)
	if err != nil {
		return nil, err
	}
	return &pb.RetryRunResponse{Run: a.render(ctx, v, r), Promotion: p.ID}, nil
}

// retryRefusal says why the caller cannot retry the run of a promotion, or returns "".
func (a *API) retryRefusal(ctx context.Context, v *state.View, r *ci.Run) string {
	req, err := pipeline.RetryOfRun(v, r)
	if err != nil {
		return err.Error()
	}
	return a.requestRefusal(ctx, req)
}

package api

import (
	"context"
	"maps"
	"regexp"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/runs/overrides"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// change proposes an op on a run and returns the updated run.
func (a *API) change(ctx context.Context, key string, r *ci.Run, op state.Op) (*pb.Run, error) {
	if ref, v := r.Promotion(), a.cfg.Store.View(); ref != nil && ref.Rollback {
		if err := pipeline.CheckCancel(v, v.Promotion(ref.ID), a.cfg.Caller(ctx).roleIn(r.Tenant)); err != nil {
			return nil, err
		}
	}
	if err := a.proposeOn(ctx, key, r, op); err != nil {
		return nil, err
	}
	r, err := a.reloadRun(ctx, r)
	if err != nil {
		return nil, err
	}
	return a.render(ctx, a.cfg.Store.View(), r), nil
}

const maxReason = 4 << 10 // bytes

func reason(text string) (string, error) {
	text = strings.TrimSpace(text)
	if len(text) > maxReason {
		return "", ci.FieldErrorf(ci.Invalid, "reason", "the reason has %d bytes, the limit is %d", len(text), maxReason)
	}
	return text, nil
}

// CancelRun cancels a run.
func (a *API) CancelRun(ctx context.Context, req *pb.CancelRunRequest) (*pb.CancelRunResponse, error) {
	r, err := a.find(ctx, a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	note, err := reason(req.GetReason())
	if err != nil {
		return nil, err
	}
	run, err := a.change(ctx, req.GetIdempotencyKey(), r, &state.CancelRun{Run: r.ID, Note: note, Hard: req.GetHard()})
	if err != nil {
		return nil, err
	}
	return &pb.CancelRunResponse{Run: run}, nil
}

// RetryRun reopens steps of a run.
func (a *API) RetryRun(ctx context.Context, req *pb.RetryRunRequest) (*pb.RetryRunResponse, error) {
	r, err := a.find(ctx, a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	op, err := retryOp(r, req)
	if err != nil {
		return nil, err
	}
	if r.Promotion() != nil {
		return a.retryPromotion(ctx, r, op, req.GetIdempotencyKey())
	}
	if len(op.Params)+len(op.Env) > 0 || r.Trigger != nil {
		if op.Supplier, err = a.supplier(ctx, r, "", op.Params); err != nil {
			return nil, err
		}
	}
	run, err := a.change(ctx, req.GetIdempotencyKey(), r, op)
	if err != nil {
		return nil, err
	}
	res := &pb.RetryRunResponse{Run: run, Steps: state.RetriedSteps(a.cfg.Store.View(), r.Tenant, req.GetIdempotencyKey())}
	if len(res.Steps) > 0 {
		return res, nil
	}
	for i, s := range run.GetSteps() {
		if i < len(r.Steps) && int(s.GetGeneration()) > r.Steps[i].Generation {
			res.Steps = append(res.Steps, s.GetId())
		}
	}
	return res, nil
}

var envForm = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_]*$`)

func retryOp(r *ci.Run, req *pb.RetryRunRequest) (*state.RetryRun, error) {
	op := &state.RetryRun{Run: r.ID, Mode: state.RetryFailed, From: req.GetFrom(), Steps: req.GetSteps(), Env: req.GetEnv(), Clean: req.GetClean()}
	chosen := 0
	if req.GetFailed() {
		chosen++
	}
	if op.From != "" {
		op.Mode = state.RetryFrom
		chosen++
	}
	if len(op.Steps) > 0 {
		op.Mode = state.RetrySteps
		chosen++
	}
	if chosen > 1 {
		return nil, ci.FieldErrorf(ci.Invalid, "steps", "cannot retry run %s: give only one of failed, from and steps", r.ID)
	}
	if len(op.Steps) > len(r.Steps) {
		return nil, ci.FieldErrorf(ci.Invalid, "steps", "cannot retry %d steps of run %s: it has %d", len(op.Steps), r.ID, len(r.Steps))
	}
	for _, id := range append([]string{op.From}, op.Steps...) {
		if id == "" {
			continue
		}
		if err := findStepOrGroup(r, id); err != nil {
			return nil, err
		}
	}
	for name, value := range op.Env {
		if !envForm.MatchString(name) {
			return nil, ci.FieldErrorf(ci.Invalid, "env", "cannot retry run %s: %q is not a valid variable name", r.ID, name)
		}
		if strings.ContainsRune(value, 0) {
			return nil, ci.FieldErrorf(ci.Invalid, "env", "cannot retry run %s: the variable %s contains a zero byte, which environment variables cannot hold", r.ID, name)
		}
	}
	var err error
	op.Params, err = retryParams(r, req.GetParams())
	if err != nil {
		return nil, err
	}
	return op, overrides.Check(r, op.Params, op.Env)
}

// retryParams validates the changed parameters as a submission would, and returns only those.
func retryParams(r *ci.Run, given map[string]string) (map[string]string, error) {
	if len(given) == 0 {
		return nil, nil
	}
	all := maps.Clone(r.Params)
	if all == nil {
		all = map[string]string{}
	}
	maps.Copy(all, given)
	checked, err := spec.Params(r.Workflow, all)
	if err != nil {
		return nil, err
	}
	out := make(map[string]string, len(given))
	for name := range given {
		out[name] = checked[name]
	}
	return out, nil
}

// SkipStep skips a step, so that its dependents can run.
func (a *API) SkipStep(ctx context.Context, req *pb.SkipStepRequest) (*pb.SkipStepResponse, error) {
	r, note, err := a.stepAndReason(ctx, req.GetRun(), req.GetStep(), req.GetReason())
	if err != nil {
		return nil, err
	}
	if note == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "reason", "cannot skip step %s of run %s without a reason: the reason is recorded with the run", req.GetStep(), r.ID)
	}
	if err := checkSkip(r); err != nil {
		return nil, err
	}
	op := &state.SkipStep{Run: r.ID, Step: req.GetStep(), Note: note}
	if r.Trigger != nil {
		if op.Supplier, err = a.supplier(ctx, r, "", nil); err != nil {
			return nil, err
		}
	}
	run, err := a.change(ctx, req.GetIdempotencyKey(), r, op)
	if err != nil {
		return nil, err
	}
	return &pb.SkipStepResponse{Run: run}, nil
}

// CancelStep cancels one step.
func (a *API) CancelStep(ctx context.Context, req *pb.CancelStepRequest) (*pb.CancelStepResponse, error) {
	r, note, err := a.stepAndReason(ctx, req.GetRun(), req.GetStep(), req.GetReason())
	if err != nil {
		return nil, err
	}
	if _, err := findStep(r, req.GetStep()); err != nil { // a group cannot be canceled
		return nil, err
	}
	run, err := a.change(ctx, req.GetIdempotencyKey(), r, &state.CancelStep{Run: r.ID, Step: req.GetStep(), Note: note})
	if err != nil {
		return nil, err
	}
	return &pb.CancelStepResponse{Run: run}, nil
}

func (a *API) stepAndReason(ctx context.Context, run, step, why string) (*ci.Run, string, error) {
	r, err := a.find(ctx, a.cfg.Store.View(), run)
	if err != nil {
		return nil, "", err
	}
	if err := findStepOrGroup(r, step); err != nil {
		return nil, "", err
	}
	note, err := reason(why)
	return r, note, err
}

package api

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// stepLogService serves StepLogService.
type stepLogService struct{ a *API }

// ReadStepServiceLog asks the agent of a running attempt for a service's latest lines.
func (s stepLogService) ReadStepServiceLog(ctx context.Context, req *pb.ReadStepServiceLogRequest) (*pb.ReadStepServiceLogResponse, error) {
	r, err := s.a.find(ctx, s.a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	step, err := findStep(r, req.GetStep())
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, service := range r.Workflow.Step(step.ID).Services {
		ids = append(ids, service.ID)
	}
	if !slices.Contains(ids, req.GetService()) {
		return nil, ci.FieldErrorf(ci.NotFound, "service", "step %s has no service %q; it has %s", step.ID, ci.Cut(req.GetService(), maxName), names(ids))
	}
	at, err := findAttempt(r, step, int(req.GetAttempt()))
	if err != nil {
		return nil, err
	}
	res := &pb.ReadStepServiceLogResponse{Next: max(req.GetFrom(), 0), Done: step.State.Terminal()}
	if at == nil {
		return res, nil
	}
	if res.Attempt, res.Done = int32(at.Number), at.State.Terminal(); res.GetDone() || at.Fence == 0 {
		return res, nil
	}
	query := logpath.ServiceLogQuery{Attempt: at.ID, Service: req.GetService(), From: int(res.GetNext())}
	page, err := orders.StepServiceLog.Send(ctx, s.a.cfg.Orders, at.Agent, query, consoleGrace)
	if err != nil {
		return nil, err
	}
	retried := req.GetAttempt() == 0 && len(step.Attempts) > 1
	if retried && page.Total < int(res.GetNext()) {
		return nil, ci.FieldErrorf(ci.Invalid, "from", "from counts the lines of an earlier attempt than %d: pass the response's attempt with it, or start again at 0", at.Number)
	}
	for _, line := range page.Lines {
		res.Lines = append(res.Lines, valid(string(line)))
	}
	res.Skipped, res.Next = int32(page.Total-len(page.Lines))-res.GetNext(), int32(page.Total)
	return res, nil
}

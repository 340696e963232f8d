package api

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// approvalService serves ApprovalService.
type approvalService struct{ api *API }

// ApproveStep adds the caller's approval to a block step.
func (s approvalService) ApproveStep(ctx context.Context, req *pb.ApproveStepRequest) (*pb.ApproveStepResponse, error) {
	r, op, err := s.decision(ctx, req.GetRun(), req.GetStep(), req.GetNote())
	if err != nil {
		return nil, err
	}
	if req.GetGeneration() != 0 {
		op.Generation = int(req.GetGeneration())
	}
	given := map[string]string{}
	if earlier := r.Step(op.Step).Approvals; len(earlier) > 0 {
		maps.Copy(given, earlier[0].Fields)
	}
	maps.Copy(given, req.GetFields())
	block := r.Workflow.Step(op.Step)
	if op.Fields, err = spec.Fields(block, given); err != nil {
		return nil, err
	}
	if err := s.api.checkContributor(ctx, r, block); err != nil {
		return nil, err
	}
	// Later approvers only confirm the values of the first.
	if chosen := ci.NonDefault(block.Block.Fields, op.Fields); len(chosen) > 0 && len(r.Step(op.Step).Approvals) == 0 {
		if op.Supplier, err = s.api.supplier(ctx, r, op.Step, chosen); err != nil {
			return nil, err
		}
	}
	run, err := s.api.change(ctx, req.GetIdempotencyKey(), r, op)
	return &pb.ApproveStepResponse{Run: run}, err
}

// RejectStep fails a block step.
func (s approvalService) RejectStep(ctx context.Context, req *pb.RejectStepRequest) (*pb.RejectStepResponse, error) {
	r, op, err := s.decision(ctx, req.GetRun(), req.GetStep(), req.GetNote())
	if err != nil {
		return nil, err
	}
	op.Reject = true
	run, err := s.api.change(ctx, req.GetIdempotencyKey(), r, op)
	return &pb.RejectStepResponse{Run: run}, err
}

// decision finds a block step and checks that the caller may decide it.
func (s approvalService) decision(ctx context.Context, run, step, note string) (*ci.Run, *state.DecideStep, error) {
	r, note, err := s.api.stepAndReason(ctx, run, step, note)
	if err != nil {
		return nil, nil, err
	}
	def := r.Workflow.Step(step)
	if def == nil || def.Block == nil {
		return nil, nil, ci.FieldErrorf(ci.Invalid, "step", "step %s of run %s is not a block step", step, r.ID)
	}
	var user *ci.User
	if access := s.api.cfg.Caller(ctx).Access; access != nil && access.Session != nil {
		user = state.UserAt(s.api.cfg.Store.View(), access.User, time.Now())
	}
	if err := def.Block.Allow.Check(r, user, time.Now()); err != nil {
		return nil, nil, err
	}
	return r, &state.DecideStep{Run: r.ID, Step: step, Generation: r.Step(step).Generation, Note: note}, nil
}

// approvalWait says who has to approve a blocked step.
func approvalWait(r *ci.Run, s *ci.StepRun) *ci.WaitReason {
	b := r.Workflow.Step(s.ID).Block
	text := "waits for approval"
	if b.Required() > 1 {
		text = fmt.Sprintf("has %d of %d approvals", len(s.Approvals), b.Required())
	}
	if a := b.Allow; a != nil && len(a.Teams)+len(a.Users) > 0 {
		text += " from " + strings.Join(slices.Concat(a.Teams, a.Users), ", ")
	}
	return &ci.WaitReason{Code: ci.WaitApproval, Message: text, Detail: fmt.Sprintf("slipway step approve %s/%s", r.ID, s.ID), Since: s.StartedAt}
}

package pipeline

import (
	"context"
	"fmt"
	"slices"
	"strings"

	gates "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// CheckOperation returns why the policies that cover an operation refuse it, or nil. The operation
// meets their gates, and the service file's approvals, as a user's promotion of the running release.
// It cannot wait or be approved, so the error names the promotion that can.
func (s *Service) CheckOperation(ctx context.Context, k service.Key, op policy.Operation, user string) error {
	return s.checkCovered(ctx, k, op, user, false)
}

// CheckJob is CheckOperation for starting or canceling a job, which counts as a restart.
func (s *Service) CheckJob(ctx context.Context, k service.Key, user string) error {
	return s.checkCovered(ctx, k, policy.OperationRestart, user, true)
}

func (s *Service) checkCovered(ctx context.Context, k service.Key, op policy.Operation, user string, job bool) error {
	d := s.decider(ctx, k)
	r, env := serving(d.v, k), d.v.Environment(k.Environment)
	if r == nil || env == nil {
		return nil
	}
	covering := slices.DeleteFunc(slices.Clone(d.v.Policies(r.Tenant)), func(p *policy.Policy) bool {
		return p.Promote == nil || !slices.Contains(p.Promote.Covers, op) || !p.Governs(r.Tenant, k.Service, k.Environment, string(env.Tier))
	})
	if len(covering) == 0 {
		return nil
	}
	p := &promotion.Promotion{Request: promotion.Request{Key: k, Via: promotion.ViaPromote, Release: r.ID, Requester: user}}
	in := facts(d.v, p, r, d.now, d.changes(spanOf(d.v, k, r.ID)))
	in.Policies = covering
	if rules := d.v.GuardOf(r.Tenant, k, &r.File).Approvals; len(rules) > 0 {
		in.ServiceApprovals = rules[0]
	}
	closed := slices.DeleteFunc(gates.EvaluatePromotion(in).Unmet(), func(c policy.Condition) bool {
		return c.Source == policy.SourceBuiltIn || c.Source == policy.SourceServiceFile && c.Gate != policy.GateApprovals
	})
	if len(closed) == 0 {
		return nil
	}
	var reasons strings.Builder
	for _, c := range closed {
		reasons.WriteString("\n  " + c.Why + " [" + c.Source + "]")
	}
	if job {
		return ci.FieldErrorf(ci.Conflict, "gates", "cannot start or cancel a job of %s: %s covers restarts, and a gate is closed:%s\n"+
			"an admin of tenant %s can do it", k, covering[0], &reasons, r.Tenant)
	}
	instead := "change `replicas` in the service file and promote that release"
	if op == policy.OperationRestart {
		instead = fmt.Sprintf("run `slipway promote %s --service %s --release %s`", k.Environment, k.Service, r.Name())
	}
	return ci.FieldErrorf(ci.Conflict, "gates", "cannot %s %s: %s covers that, and a gate is closed:%s\nto go through the gates, %s",
		op, k, covering[0], &reasons, instead)
}

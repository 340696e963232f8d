package pipeline

import (
	"context"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// Refusal returns why the gates would refuse the request, or "" if it would start or wait.
func (p *Plan) Refusal() string {
	if p.waits() {
		return ""
	}
	why, remedy := explain(slices.DeleteFunc(p.Verdict.Unmet(), func(c policy.Condition) bool { return !refuses(c) && !p.deadEnd }))
	return strings.TrimSuffix(why+"; "+remedy, "; ")
}

// askAnotherMember corrects the remedies for an approver, who cannot also make the request that opens a gate.
func (e *Evaluation) askAnotherMember(environment string) {
	for i := range e.Verdict.Conditions {
		c := &e.Verdict.Conditions[i]
		if !c.Met && (c.Gate == policy.GateHold || c.Gate == policy.GateManual) {
			c.Remedy = "your approval would not count for your own request, so another member must run `slipway promote " + environment + "`"
		}
		if c.Gate == policy.GateHistory && !c.Met {
			c.Remedy = "your approval would not count for your own request, so another member must promote this release"
			e.deadEnd = true
		}
		if c.Gate == policy.GateData && !c.Met {
			c.Remedy = "your approval would not count for your own request, so another member must confirm this with `slipway deploy --release`"
			e.deadEnd = true
		}
	}
}

// CanBreakGlass reports whether break-glass would be accepted for a request, and would open one of its gates.
func (s *Service) CanBreakGlass(ctx context.Context, req Request) bool {
	req.BreakGlass, req.Note = false, ""
	plain, err := s.Plan(ctx, req)
	if err != nil || plain.Verdict.Open() {
		return false
	}
	req.BreakGlass, req.Note = true, "plan"
	bypass, err := s.Plan(ctx, req)
	if err != nil || !bypass.waits() {
		return false
	}
	left := slices.DeleteFunc(bypass.Verdict.Unmet(), func(c policy.Condition) bool { return c.Gate == policy.GateBreakGlass })
	return len(left) < len(plain.Verdict.Unmet())
}

// explain joins the reasons and the remedies of conditions. A policy and the service file can set the same one.
func explain(conditions []policy.Condition) (why, remedy string) {
	var reasons, remedies []string
	for _, c := range conditions {
		if !slices.Contains(reasons, c.Why) {
			reasons = append(reasons, c.Why)
		}
		if c.Remedy != "" && !slices.Contains(remedies, c.Remedy) {
			remedies = append(remedies, c.Remedy)
		}
	}
	return strings.Join(reasons, "; "), strings.Join(remedies, "; ")
}

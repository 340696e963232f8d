package pipeline

import (
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// Two gates keep an environment from going back unasked. The history gate stops a release that lacks commits which
// run there, and a hold stops all releases after a rollback. Only a user's choice opens them.

// chosen reports whether a user has chosen a promotion's release, which opens the history gate or a hold.
// Retrying a run is no such choice, because the user may only want to repeat a test. It becomes one if that gate has
// stopped the step before. It also is one for a job that has passed, which has no other way to return to its commit.
func chosen(v *state.View, p *promotion.Promotion, gate policy.Gate) bool {
	if p.Automatic || !ofRetry(v, p) {
		return !p.Automatic
	}
	return slices.ContainsFunc(v.Promotions(p.Key), func(earlier *promotion.Promotion) bool {
		sameStep := earlier.Step.Run == p.Step.Run && earlier.Step.Step == p.Step.Step && earlier.Step.Generation < p.Step.Generation
		passedJob := earlier.State == promotion.Succeeded && jobWorkflow(v.Release(p.Release)) != ""
		return sameStep && (passedJob || closes(earlier.Decision.Verdict, gate))
	})
}

// ofRetry reports whether a user's retry has caused the promotion of a deploy step or a job.
func ofRetry(v *state.View, p *promotion.Promotion) bool {
	r := v.Run(p.Step.Run)
	return p.Via == promotion.ViaStep && r != nil && r.Step(p.Step.Step) != nil && r.Step(p.Step.Step).Override.By.Person()
}

// takesTurns reports whether unprotected branches share a test environment, which then has no direction.
func takesTurns(v *state.View, p *promotion.Promotion, from, to *service.Release) bool {
	isTest := v.Environment(p.Key.Environment).Tier != service.TierProduction && !guarded(v, p.Key, to)
	return p.Via == promotion.ViaStep && isTest && !(hasHistory(from) && hasHistory(to))
}

// addHistoryGate adds the gate of a promotion that would remove commits, or that might.
func (e *Evaluation) addHistoryGate(v *state.View, p *promotion.Promotion, shipped changes) {
	r := v.Release(p.Release)
	from := lastWithCommit(v, p.Key, r)
	if from == nil || r.Repo == "" || chosen(v, p, policy.GateHistory) || takesTurns(v, p, from, r) {
		return
	}
	if spanOf(v, p.Key, r.ID).base == "" {
		shipped = changes{problem: "it was built from another repository"}
	}
	c := policy.Condition{Gate: policy.GateHistory, Source: policy.SourceBuiltIn, Why: describeRemoval(v, p, from, shipped)}
	if c.Why == "" || from.Source.SHA == r.Source.SHA {
		return
	}
	removal := e.Changes.Removal()
	confirming := slices.IndexFunc(p.Approvals, func(a promotion.Approval) bool {
		return removal != "" && a.Confirms == removal && NotCounted(v, r.Tenant, e.Revision, a, e.facts.Now) == ""
	})
	switch {
	case confirming >= 0:
		c.Met = true
		c.Why += ", which the approval of " + p.Approvals[confirming].User + " has confirmed"
	case removal != "" && slices.ContainsFunc(e.Verdict.Unmet(), policy.Condition.AsksUsers):
		c.Remedy = "an approval that lists the removed commits confirms this"
	case r.OfJobs && shipped.temporary:
		c.Remedy = "it continues when the forge answers"
	case r.OfJobs:
		e.deadEnd = true
	default:
		c.Remedy = "if that is intended, a member can run `" + promoteCommand(p.Key.Environment, r.Service, r.Name()) + "`"
	}
	e.Verdict.Conditions = append(e.Verdict.Conditions, c)
}

// describeRemoval says which commits of from a promotion would or might remove, or returns "".
func describeRemoval(v *state.View, p *promotion.Promotion, from *service.Release, shipped changes) string {
	replaced := from.Name()
	if from.Service != p.Key.Service {
		replaced = from.Service + " " + replaced
	}
	count := fmt.Sprintf("%d commits", len(shipped.removed))
	switch {
	case shipped.problem != "":
		return fmt.Sprintf("%s may remove commits of %s from %s: %s", withRef(v, p), replaced, p.Key.Environment, shipped.problem)
	case shipped.moreRemoved:
		count = "commits"
	case len(shipped.removed) == 0:
		return ""
	case len(shipped.removed) == 1:
		count = "1 commit"
	}
	return fmt.Sprintf("%s would remove %s of %s from %s", withRef(v, p), count, replaced, p.Key.Environment)
}

// offerRetry gives the remedy to the gates that fail a deploy step or a job. The step's message has only their reasons.
func (e *Evaluation) offerRetry(p *promotion.Promotion) {
	for i := range e.Verdict.Conditions {
		c := &e.Verdict.Conditions[i]
		failsStep := c.Gate == policy.GateHold || (c.Gate == policy.GateHistory && e.deadEnd)
		if p.Via == promotion.ViaStep && failsStep && !c.Met {
			c.Why += "; a retry of this step deploys it anyway"
			c.Remedy = fmt.Sprintf("if that is intended, a member can run `slipway step retry %s/%s`", p.Step.Run, p.Step.Step)
		}
	}
}

package pipeline

import (
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// maxOvertaken bounds the overtaken promotions of a key. The oldest ends first.
const maxOvertaken = 10

// supersedes reports whether the rollout of next ends a promotion that waits meanwhile. A waiting promotion is a decision
// about the environment as it was, so a later decision that changes the release ends it. replaced is the release before next.
func supersedes(v *state.View, next, waiting *promotion.Promotion, replaced string) bool {
	sameRun := next.Step.Run != "" && next.Step.Run == waiting.Step.Run
	if next.ID == waiting.ID || sameRun || jobWorkflow(v.Release(next.Release)) != jobWorkflow(v.Release(waiting.Release)) {
		return false
	}
	r := v.Release(next.Release)
	lateBranch := next.ReleaseNumber < waiting.ReleaseNumber && RefOf(v, r) != ""
	if next.Automatic && (lateBranch || yields(v, r, waiting.ReleaseNumber)) {
		return false
	}
	changes := next.Release != replaced || next.Release == waiting.Release || next.Via == promotion.ViaRollback
	// To ask for the release that already runs is to withdraw what users have asked for before.
	byUsers := !next.Automatic && !waiting.Automatic
	if next.Seq > waiting.Seq && (changes || byUsers) {
		return true
	}
	// Only a user can decide to go back.
	return waiting.Automatic && waiting.ReleaseNumber <= next.ReleaseNumber
}

// jobWorkflow returns the GitHub Actions file whose jobs deploy a release, or "". The files of a repository share a key,
// but they deploy different things.
func jobWorkflow(r *service.Release) string {
	if r == nil || !r.OfJobs {
		return ""
	}
	return r.File.Default.Config.Workflow
}

// supersededBy returns the promotion whose rollout has ended a pending one, or nil.
func supersededBy(v *state.View, waiting *promotion.Promotion) *promotion.Promotion {
	replaced := ""
	for _, d := range slices.Backward(v.Deployments(waiting.Key)) {
		if d.Phase != service.PhaseSucceeded {
			continue
		}
		next := v.Promotion(d.ID)
		meanwhile := next != nil && (next.Seq > waiting.Seq || v.Clock().Later(d.FinishedAt, waiting.CreatedAt))
		if meanwhile && supersedes(v, next, waiting, replaced) {
			return next
		}
		replaced = d.Release
	}
	return nil
}

// Superseded returns the pending promotions that the planned request would end with its rollout.
func (p *Plan) Superseded(v *state.View) []*promotion.Promotion {
	list := v.Promotions(p.request.Key)
	next := &promotion.Promotion{Request: p.request, ReleaseNumber: p.Release.Number}
	if len(list) > 0 {
		next.Seq = list[len(list)-1].Seq + 1
	}
	if p.Open != nil {
		next.ID = p.Open.ID
	}
	if p.joins() {
		next.Request = p.Open.Request
		if p.request.Automatic {
			next = p.Open
		}
	}
	replaced := ""
	current := serving(v, next.Key)
	if current != nil {
		replaced = current.ID
	}
	return slices.DeleteFunc(list, func(waiting *promotion.Promotion) bool {
		return !waiting.State.Pending() || !supersedes(v, next, waiting, replaced)
	})
}

// OvertakenBy returns the pipeline's newest pending promotion that is at least as close to its start as p, or nil.
// p stays open, but needs no attention. A user's request is never overtaken.
func OvertakenBy(v *state.View, p *promotion.Promotion) *promotion.Promotion {
	if p.Via != promotion.ViaPipeline || p.State != promotion.Waiting {
		return nil
	}
	closed := p.Decision.Verdict.Unmet()
	onlyItsOwn := func(c policy.Condition) bool {
		return !slices.ContainsFunc(closed, func(own policy.Condition) bool { return own.Gate == c.Gate && own.Source == c.Source })
	}
	for _, newer := range slices.Backward(v.Promotions(p.Key)) {
		candidate := newer.Via == promotion.ViaPipeline && newer.State.Pending() && newer.ReleaseNumber > p.ReleaseNumber
		candidate = candidate && takesPlace(v, v.Release(newer.Release), p)
		if candidate && len(p.Approvals) <= len(newer.Approvals) && !slices.ContainsFunc(newer.Decision.Verdict.Unmet(), onlyItsOwn) {
			return newer
		}
	}
	return nil
}

// takesPlace reports whether a later release, which may be nil, makes a promotion unnecessary. The default branch
// does not take the place of a patch that it lacks.
func takesPlace(v *state.View, later *service.Release, p *promotion.Promotion) bool {
	lacksPatch := later != nil && lacksRelease(later, p.ReleaseNumber) && RefOf(v, v.Release(p.Release)) != ""
	return !lacksPatch && !yields(v, later, p.ReleaseNumber)
}

// supersede returns the op that ends one of the key's pending promotions, or nil.
func (d decider) supersede(pending []*promotion.Promotion) state.Op {
	for _, p := range pending {
		next := supersededBy(d.v, p)
		switch {
		case next == nil:
		case next.Via == promotion.ViaRollback:
			return superseded(p, "superseded by the rollback to %s in promotion %s", next.ReleaseName(), next.ID)
		default:
			return superseded(p, "superseded by %s in promotion %s", next.ReleaseName(), next.ID)
		}
	}
	return nil
}

// trim returns the op that ends the oldest promotion if too many are overtaken or would remove commits, or nil.
func (d decider) trim() state.Op {
	overtaken := slices.DeleteFunc(d.v.Promotions(d.key), func(p *promotion.Promotion) bool { return OvertakenBy(d.v, p) == nil })
	old := slices.DeleteFunc(d.v.Promotions(d.key), func(p *promotion.Promotion) bool {
		return p.Via != promotion.ViaPipeline || p.State != promotion.Waiting || !closes(p.Decision.Verdict, policy.GateHistory)
	})
	if len(old) > maxOvertaken {
		return superseded(old[0], "more than %d releases that would remove commits are waiting", maxOvertaken)
	}
	if len(overtaken) <= maxOvertaken {
		return nil
	}
	oldest := overtaken[0]
	return superseded(oldest, "more than %d newer releases are waiting, and %s meets every gate that this one meets",
		maxOvertaken, OvertakenBy(d.v, oldest).ReleaseName())
}

func superseded(p *promotion.Promotion, format string, args ...any) state.Op {
	op := transition(p, promotion.Canceled, format, args...)
	op.Supersede = true
	return op
}

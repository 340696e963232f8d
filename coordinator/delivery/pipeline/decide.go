package pipeline

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	gates "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// requestLife is how long a user's request waits for its gates.
const requestLife = 14 * 24 * time.Hour

// action is the next thing to do for a key: at most one of op and runFor is set.
type action struct {
	op state.Op
	// runFor is the promotion whose state needs its workflow run.
	runFor *promotion.Promotion
	// recheck is when time alone may change the answer, or zero.
	recheck time.Time
}

// decider is the promotion state machine for one key. It reads only its fields, so a new
// leader arrives at the same action.
type decider struct {
	v       *state.View
	key     service.Key
	now     time.Time
	changes func(span) changes
	// deleted is Service.deleted.
	deleted func(link *ci.Repo, file, base, head string) bool
	// dependencies reads what the pull requests that a release would ship depend on.
	dependencies func(release string) []gates.Dependency
}

func (d decider) next() action {
	var runFor *promotion.Promotion
	active := d.v.ActivePromotion(d.key)
	if active != nil {
		a := d.progress(active)
		if a.op != nil {
			return a
		}
		runFor = a.runFor
	}
	if op := d.offer(); op != nil {
		return action{op: op}
	}
	a := d.pending(active)
	if a.op == nil {
		a.runFor = runFor
	}
	return a
}

func transition(p *promotion.Promotion, to promotion.State, format string, args ...any) *state.AdvancePromotion {
	return &state.AdvancePromotion{
		ID: p.ID, From: p.State, Version: p.Version, Command: fmt.Sprintf("%d-%s", p.Version, to), To: to, Message: fmt.Sprintf(format, args...),
	}
}

// offer requests the promotion of the newest built release that is ready for the environment.
func (d decider) offer() state.Op {
	r := offered(d.v, d.key)
	if r == nil {
		return nil
	}
	req := promotion.Request{
		ID: promotion.NewID("pipeline", d.key.String(), r.ID), Key: d.key, Via: promotion.ViaPipeline, Release: r.ID, Automatic: true,
	}
	if d.v.Promotion(req.ID) != nil {
		return nil
	}
	// If the deployment is impossible, the next pass fails the promotion with the reason.
	e, _ := d.evaluate(&promotion.Promotion{Request: req})
	return &state.RequestPromotion{Request: req, Decision: e.Decision, Own: true, KeepWaiting: true}
}

// offered returns the release that the pipeline should request for a key, or nil.
func offered(v *state.View, k service.Key) *service.Release {
	if k.Sandbox != "" || v.Environment(k.Environment) == nil {
		return nil
	}
	pipeline := v.Pipeline(k.Service)
	if state.CheckNotRetired(v, pipeline.Tenant, k.Service) != nil {
		return nil
	}
	stage := pipeline.Stages[k.Environment]
	var settled []*service.Release // no earlier release whose commits one of these contains is offered
	for _, id := range slices.Backward(pipeline.Built) {
		r := v.Release(id)
		if r == nil || (r.Number <= stage.Offered && len(stage.Unoffered) == 0) {
			return nil
		}
		from := preceding(&r.File, k.Environment)
		switch {
		case slices.ContainsFunc(settled, func(later *service.Release) bool { return !yields(v, later, r.Number) }):
		case !stage.Awaits(r.Number) || !slices.Contains(r.File.Pipeline, k.Environment):
			settled = append(settled, r)
		case from != "" && !ready(v, k, r, from), v.BlockOf(r) != nil:
		case r.Deleted != nil: // deleting a release must not ship an older one
			settled = append(settled, r)
		case slices.ContainsFunc(v.Promotions(k), func(p *promotion.Promotion) bool { return p.Release == id && !p.State.Final() }):
			settled = append(settled, r)
		default:
			return r
		}
	}
	return nil
}

// pending evaluates the promotions that have not started, emergencies first and then the newest release.
func (d decider) pending(active *promotion.Promotion) (a action) {
	list := slices.DeleteFunc(d.v.Promotions(d.key), func(p *promotion.Promotion) bool { return !p.State.Pending() })
	a.op = d.supersede(list)
	if a.op != nil {
		return a
	}
	behind := map[string]bool{}
	for _, p := range list {
		r := d.v.Release(p.Release)
		behind[p.ID] = slices.ContainsFunc(list, func(other *promotion.Promotion) bool { return yields(d.v, r, other.ReleaseNumber) })
	}
	rank := func(p *promotion.Promotion) int {
		return slices.Index([]bool{p.Via == promotion.ViaRollback, p.BreakGlass, !behind[p.ID], true}, true)
	}
	slices.SortStableFunc(list, func(a, b *promotion.Promotion) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.ReleaseNumber, a.ReleaseNumber))
	})
	for _, p := range list {
		if d.abandoned(p) {
			return action{op: transition(p, promotion.Canceled, "its deploy step has ended")}
		}
		if p.Via != promotion.ViaPipeline && d.v.Clock().Since(cmp.Or(p.RepeatedAt, p.CreatedAt), d.now) > requestLife {
			return action{op: transition(p, promotion.Expired, "its gates did not open within %d days", requestLife/(24*time.Hour))}
		}
		e, err := d.evaluate(p)
		if err != nil {
			return action{op: transition(p, promotion.Failed, "%s", err)}
		}
		open := e.Verdict.Open()
		// The active promotion may lift a hold or supersede this one. The gates are stored first, because a retry reads them.
		stepFails := p.Via == promotion.ViaStep && !e.waits() && active == nil && sameDecision(p.Decision, e.Decision)
		switch {
		case stepFails:
			return action{op: transition(p, promotion.Failed, "%s", e.Verdict.Summary())}
		case open && active != nil && p.Via == promotion.ViaRollback && !rollsBack(active):
			return action{op: transition(active, promotion.Canceled, "canceled by rollback %s", p.ID)}
		case open && active == nil && d.free(p):
			op := transition(p, promotion.Deploying, "rolling out")
			op.Decision, op.Inputs = &e.Decision, d.v.GateInputs(p)
			op.KeepWaiting = true
			return action{op: op}
		case !sameDecision(p.Decision, e.Decision):
			op := transition(p, p.State, "")
			op.Decision = &e.Decision
			return action{op: op}
		}
		if at := e.Verdict.Recheck; !at.IsZero() && (a.recheck.IsZero() || at.Before(a.recheck)) {
			a.recheck = at
		}
	}
	a.op = d.trim()
	return a
}

// rollsBack reports whether a promotion is restoring an earlier deployment, or is about to.
func rollsBack(p *promotion.Promotion) bool {
	requested := p.Via == promotion.ViaRollback && p.State != promotion.Verifying
	return requested || p.State == promotion.RollingBack
}

func (d decider) abandoned(p *promotion.Promotion) bool {
	return p.Via == promotion.ViaStep && d.v.OpenDeployStep(p.Step) == nil
}

// free reports whether nothing else changes the environment: no restart, and no deployment workflow that is still stopping.
func (d decider) free(p *promotion.Promotion) bool {
	if s := d.v.Service(d.key); s != nil && s.Target != 0 && p.Via != promotion.ViaRollback {
		return false
	}
	return !slices.ContainsFunc(d.v.Promotions(d.key), func(other *promotion.Promotion) bool {
		if slices.ContainsFunc(d.attemptsOf(other), func(a *ci.Attempt) bool { return a.Live() && a.Decided() == 0 }) {
			return true
		}
		return slices.ContainsFunc([]promotion.Run{other.DeployRun, other.RollbackRun}, func(run promotion.Run) bool {
			r := d.v.Run(run.ID)
			return r != nil && !r.State.Terminal()
		})
	})
}

// sameDecision ignores what users do not see, so that an unchanged evaluation writes nothing.
func sameDecision(a, b promotion.Decision) bool {
	sameCondition := func(a, b policy.Condition) bool {
		return a.Met == b.Met && a.Why == b.Why && a.Source == b.Source && a.Remedy == b.Remedy
	}
	return a.Revision == b.Revision && slices.EqualFunc(a.Verdict.Conditions, b.Verdict.Conditions, sameCondition) &&
		a.Changes.From == b.Changes.From && len(a.Changes.Commits) == len(b.Changes.Commits) && (a.Changes.Unknown == "") == (b.Changes.Unknown == "") &&
		a.Changes.Removal() == b.Changes.Removal() && (a.Verify == nil) == (b.Verify == nil) && resolverOf(a) == resolverOf(b)
}

func resolverOf(d promotion.Decision) promotion.Resolve {
	return *cmp.Or(d.Resolve, &promotion.Resolve{})
}

// progress advances the promotion that holds the environment.
func (d decider) progress(p *promotion.Promotion) action {
	deployment := d.v.Deployment(p.Key, cmp.Or(p.RollbackDeployment, p.Deployment))
	if deployment == nil {
		return action{op: transition(p, promotion.Canceled, "its deployment no longer exists")}
	}
	rollingOut, run := !deployment.Phase.Terminal(), *p.RunOf(p.State)
	block := d.v.BlockOf(d.v.Release(deployment.Release))
	switch {
	case rollingOut && block == nil && d.v.Release(deployment.Release).OfJobs:
		return d.followJob(p, deployment)
	case rollingOut && p.State == promotion.Deploying && d.abandoned(p):
		return action{op: stopRollout(deployment, "its deploy step has ended")}
	case rollingOut && p.State == promotion.Deploying && block != nil:
		return action{op: stopRollout(deployment, "the release is blocked: "+block.Reason)}
	case deployment.Phase == service.PhaseWorkflow && (len(d.v.MissingBuckets(deployment)) > 0 || state.StacksOf(d.v).Wait(deployment) != ""):
		return action{} // the workflow may keep its state in one
	case (deployment.Phase == service.PhaseWorkflow || p.State == promotion.Verifying) && !run.Done:
		return d.awaitRun(p, run)
	case deployment.Phase == service.PhaseWorkflow:
		end := &state.EndDeployment{Key: p.Key, Number: deployment.Number, Phase: service.PhaseSucceeded, Reason: run.Failure}
		if run.Failure != "" {
			end.Phase = service.PhaseFailed
		}
		return action{op: end}
	case rollingOut:
		return action{}
	case p.State == promotion.Verifying:
		return action{op: d.verified(p)}
	}
	return action{op: d.deployed(p, deployment)}
}

func (d decider) awaitRun(p *promotion.Promotion, run promotion.Run) action {
	switch {
	case run.ID == "":
		return action{runFor: p}
	case d.v.Run(run.ID) == nil: // a restored snapshot does not have it
		op := transition(p, p.State, "")
		op.RunFailure = fmt.Sprintf("run %s no longer exists", run.ID)
		return action{op: op}
	}
	return action{}
}

// deployed follows the end of a rollout.
func (d decider) deployed(p *promotion.Promotion, deployment *service.Deployment) state.Op {
	name, verify := d.v.Release(deployment.Release).Name(), p.Decision.Verify
	switch succeeded := deployment.Phase == service.PhaseSucceeded; {
	case p.State == promotion.RollingBack && succeeded:
		return transition(p, promotion.RolledBack, "verification failed: %s; rolled back to %s", p.Failure, name)
	case p.State == promotion.RollingBack:
		return transition(p, promotion.RollbackFailed, "verification failed: %s; the rollback to %s failed too: %s", p.Failure, name, deployment.Reason)
	case deployment.Phase == service.PhaseCanceled:
		return transition(p, promotion.Canceled, "%s", deployment.Reason)
	case !succeeded:
		return transition(p, promotion.Failed, "%s", deployment.Reason)
	case p.Via == promotion.ViaRollback && !p.Decision.Reverifies:
		return d.succeed(p, fmt.Sprint("restored deployment ", p.Restores))
	case verify == nil:
		return d.succeed(p, "deployed")
	case verify.Repo == "":
		return transition(p, promotion.Succeeded, "deployed, but not verified: no linked repository has the workflow %s", verify.Workflow)
	}
	return transition(p, promotion.Verifying, "starting workflow %s", verify.Workflow)
}

// succeed ends a promotion, and says so if its release has not run.
func (d decider) succeed(p *promotion.Promotion, message string) state.Op {
	op := transition(p, promotion.Succeeded, "%s", message)
	idle := p.Key.Sandbox == "" && d.v.Idle(p.Key)
	if idle && p.Via != promotion.ViaRollback && !d.v.Pipeline(p.Key.Service).Stages[p.Key.Environment].Proven(p.Release) {
		op.Message = "deployed; later environments accept the release once an instance of it has been healthy"
	}
	return op
}

// canceledStep returns a step of a run that a user has canceled, or "". The run may pass despite it.
func canceledStep(r *ci.Run) string {
	if r == nil {
		return ""
	}
	for _, s := range r.Steps {
		if s.Reason == ci.ReasonCanceledUser {
			return s.ID
		}
	}
	return ""
}

// verified follows the end of the verification run.
func (d decider) verified(p *promotion.Promotion) state.Op {
	failure := p.VerifyRun.Failure
	if step := canceledStep(d.v.Run(p.VerifyRun.ID)); failure == "" && step != "" {
		op := transition(p, p.State, "")
		op.RunFailure = fmt.Sprintf("run %s: step %s was canceled", p.VerifyRun.ID, step)
		return op
	}
	switch {
	case p.Decision.Reverifies && failure == "":
		return d.succeed(p, fmt.Sprintf("restored deployment %d and verified it", p.Restores))
	case p.Decision.Reverifies:
		return transition(p, promotion.Failed, "restored deployment %d, but its verification failed: %s", p.Restores, failure)
	case failure == "":
		return d.succeed(p, "deployed and verified")
	case !p.Decision.AutoRollback:
		return transition(p, promotion.Failed, "verification failed: %s; %s stays deployed", failure, p.ReleaseName())
	}
	return d.rollBack(p, failure)
}

// rollBack follows a failed verification.
func (d decider) rollBack(p *promotion.Promotion, failure string) state.Op {
	target := pickRollback(d.v, p.Key, true, SecretsCurrent)
	if target == nil {
		return transition(p, promotion.Failed, "verification failed: %s; there is no verified release to roll back to", failure)
	}
	name := d.v.Release(target.Release).Name()
	e, err := d.evaluate(&promotion.Promotion{Request: promotion.Request{
		Key: p.Key, Via: promotion.ViaRollback, Release: target.Release, Restores: target.Number, CurrentSecrets: true, Automatic: true,
	}})
	if err == nil && !e.Verdict.Open() {
		err = errors.New(e.Verdict.Summary())
	}
	if err != nil {
		return transition(p, promotion.Failed, "verification failed: %s; cannot roll back to %s: %s", failure, name, err)
	}
	op := transition(p, promotion.RollingBack, "verification failed: %s; rolling back to %s", failure, name)
	op.Restores = target.Number
	op.CurrentSecrets = true
	return op
}

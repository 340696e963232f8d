package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[AdvancePromotion](3) }

// keepFailed is how long an instance of a failed deployment stays available for investigation.
const keepFailed = 2 * time.Hour

// rollbackSuffix follows the ID of a promotion in that of its automatic rollback.
const rollbackSuffix = "-rollback"

// IsAutomaticRollback reports whether a deployment has followed a failed verification.
func IsAutomaticRollback(d *service.Deployment) bool { return strings.HasSuffix(d.ID, rollbackSuffix) }

// AdvancePromotion is one transition of a promotion, as the leader decided it. It applies only
// to the state and version that the leader read. A repeated Command changes nothing.
type AdvancePromotion struct {
	ID      string
	From    promotion.State
	Version int
	Command string
	To      promotion.State
	Message string `json:",omitempty"`
	// Decision is set if From is pending and To is not final. Inputs is View.GateInputs, for a start.
	Decision *promotion.Decision `json:",omitempty"`
	Inputs   string              `json:",omitempty"`
	// Restores is the deployment that RollingBack restores.
	Restores int `json:",omitempty"`
	// CurrentSecrets gives that deployment the current secret versions. Every new rollback sets it.
	CurrentSecrets bool `json:",omitempty" level:"10" optional:"true"`
	// RunFailure, with To equal to From, says why the state's workflow cannot run.
	RunFailure string `json:",omitempty"`
	// Idle has no effect. Stored logs have it.
	Idle bool `json:",omitempty"`
	// Supersede turns the cancellation of a pending promotion into Superseded.
	Supersede bool `json:",omitempty"`
	// KeepWaiting is RequestPromotion.KeepWaiting for a start.
	KeepWaiting bool `json:",omitempty"`
}

// Name returns "promotion.advance".
func (*AdvancePromotion) Name() string { return "promotion.advance" }

func (o *AdvancePromotion) apply(x *tx) error {
	old, err := x.promotion(o.ID)
	switch {
	case err != nil:
		return err
	case o.Command != "" && old.Command == o.Command:
		return nil
	case old.State != o.From || old.Version != o.Version || old.State.Final():
		return ci.Errorf(ci.Conflict, "promotion %s has changed", old.ID)
	}
	p := new(*old)
	p.Command = o.Command
	d := x.view().Deployment(p.Key, cmp.Or(p.RollbackDeployment, p.Deployment))
	rolledOut, ended := d != nil && d.Phase == service.PhaseSucceeded, d == nil || d.Phase.Terminal()
	switch from, to := o.From, o.To; {
	case to == promotion.Canceled && from.Pending() && o.Supersede:
		x.finishPromotion(p, promotion.Superseded, o.Message)
	case to == promotion.Canceled, from.Pending() && (to == promotion.Failed || to == promotion.Expired):
		x.stopPromotion(p, to, o.Message)
	case from.Pending() && to.Pending() && o.Decision != nil:
		x.setDecision(p, *o.Decision)
		x.putPromotion(p)
	case from.Pending() && to == promotion.Deploying && o.Decision != nil:
		return o.start(x, p)
	case from.Active() && to == from:
		if p.Message = o.Message; o.RunFailure != "" {
			run := p.RunOf(from)
			run.Done, run.Failure = true, ci.Cut(o.RunFailure, service.MaxMessage)
		}
		x.putPromotion(p)
	case from == promotion.Deploying && to == promotion.Verifying && rolledOut:
		x.rolledOut(p)
		p.State, p.Message = to, o.Message
		x.putPromotion(p)
	case from == promotion.Deploying && to == promotion.Succeeded && rolledOut:
		x.rolledOut(p)
		x.succeeded(p, p.Decision.Verify == nil)
		x.finishPromotion(p, to, o.Message)
	case from == promotion.Verifying && rolledOut && p.VerifyRun.Done && p.Decision.Reverifies:
		return o.reverified(x, p, *d)
	case from == promotion.Verifying && rolledOut && p.VerifyRun.Done:
		return o.verified(x, p)
	case from == promotion.RollingBack && to == promotion.RolledBack && rolledOut:
		x.restored(p.Key, d)
		x.finishPromotion(p, to, o.Message)
	case from == promotion.Deploying && to == promotion.Failed && ended && !rolledOut,
		from == promotion.RollingBack && to == promotion.RollbackFailed && ended && !rolledOut:
		x.finishPromotion(p, to, o.Message)
	default:
		return o.invalid()
	}
	return nil
}

func (o *AdvancePromotion) invalid() error {
	return ci.Errorf(ci.Conflict, "promotion %s cannot go from %s to %s now", o.ID, o.From, o.To)
}

// start takes the environment and starts the deployment in the same log entry.
func (o *AdvancePromotion) start(x *tx, p *promotion.Promotion) error {
	v, op := x.view(), DeploymentOf(p)
	switch {
	case !o.Decision.Verdict.Open():
		return o.invalid()
	case v.ActivePromotion(p.Key) != nil, v.GateInputs(p) != o.Inputs, p.Via == promotion.ViaStep && v.OpenDeployStep(p.Step) == nil:
		return ci.Errorf(ci.Conflict, "the gates of promotion %s must be evaluated again", p.ID)
	}
	if _, err := v.PlanDeployment(op); err != nil {
		return err
	}
	x.setDecision(p, *o.Decision)
	x.recordAllowed(p)
	if p.BreakGlass {
		p.Review = &promotion.Review{Due: x.stamp.Wall.Add(p.Decision.ReviewWithin)}
		x.recordPromotion(p, "policy.break_glass", "break-glass by "+p.Requester, p.Note)
	}
	x.starting(p)
	p.Deployment = x.startDeployment(op, p.By)
	x.noteApprovers(p)
	p.State, p.Message, p.StartedAt = promotion.Deploying, o.Message, x.stamp.Wall
	x.putPromotion(p)
	if p.Via != promotion.ViaRollback {
		x.offer(p, o.KeepWaiting)
	}
	return nil
}

// recordAllowed audits the decision that lets a promotion start. It names the commits that
// ship, which puts the entry into their traces.
func (x *tx) recordAllowed(p *promotion.Promotion) {
	var reasons []string
	for _, c := range p.Decision.Verdict.Conditions {
		// The pipeline and a policy can ask for the same thing.
		if x.t.level.Level < gateAuditLevel || !slices.Contains(reasons, c.Why) {
			reasons = append(reasons, c.Why)
		}
	}
	reason := withPolicies(cmp.Or(strings.Join(reasons, "; "), "no gate"), p.Decision)
	if commits := p.Decision.Changes.Commits; len(commits) > 0 {
		reason += "; ships"
		for _, c := range commits {
			reason += " " + c.SHA
		}
	}
	x.recordPromotion(p, "policy.allow", "the gates are open", reason)
}

// startDeployment applies an op that View.PlanDeployment has accepted, and returns the deployment's number.
func (x *tx) startDeployment(op *StartDeployment, by ci.Actor) int {
	if x.view().Environment(op.Key.Environment).Tier != service.TierProduction || op.Kind == service.KindRollback {
		op.KeepFailed = keepFailed
	}
	if s := x.view().SandboxAt(op.Key); s != nil {
		op.KeepFailed = max(op.KeepFailed, s.ExpiresAt.Sub(x.stamp.Wall))
	}
	if by.Person() && op.Kind == service.KindRollback {
		op.KeepFailed = 0
	}
	actor := x.actor
	x.actor = by
	x.nested(op)
	x.actor = actor
	return x.view().DeploymentByID(op.Key, op.ID).Number
}

// verified records the outcome of the verification run, and starts the rollback if there is one.
func (o *AdvancePromotion) verified(x *tx, p *promotion.Promotion) error {
	run := p.VerifyRun
	verify := &VerifyDeployment{Key: p.Key, Number: p.Deployment, Outcome: service.VerificationFailed, Run: run.ID, Reason: run.Failure}
	rollback := &StartDeployment{
		ID: p.ID + rollbackSuffix, Key: p.Key, Kind: service.KindRollback, Restores: o.Restores, CurrentSecrets: o.CurrentSecrets, Supersede: true,
		Note: "the verification of " + p.ReleaseName() + " failed",
	}
	switch {
	case run.Failure == "" && o.To == promotion.Succeeded:
		verify.Outcome = service.VerificationPassed
		x.nested(verify)
		x.succeeded(p, true)
		x.finishPromotion(p, o.To, o.Message)
		return nil
	case run.Failure == "" || o.To != promotion.Failed && o.To != promotion.RollingBack:
		return o.invalid()
	case o.To == promotion.RollingBack:
		d, err := x.view().PlanDeployment(rollback)
		if err != nil {
			return err
		}
		if x.view().serviceBlock(x.view().Release(d.Release)) != nil {
			return o.invalid()
		}
	}
	x.nested(verify)
	p.Failure = run.Failure
	x.failed(p.Key, p.Release, fmt.Sprintf("the verification of %s failed", p.ReleaseName()))
	if o.To == promotion.Failed {
		x.finishPromotion(p, o.To, o.Message)
		return nil
	}
	p.RollbackDeployment = x.startDeployment(rollback, ci.System)
	p.State, p.Message = o.To, o.Message
	x.putPromotion(p)
	return nil
}

// reverified records the outcome of verifying a rollback. The release has been verified here before, so a failure
// neither counts against it nor starts another rollback.
func (o *AdvancePromotion) reverified(x *tx, p *promotion.Promotion, d service.Deployment) error {
	run := p.VerifyRun
	switch {
	case run.Failure == "" && o.To == promotion.Succeeded:
		d.Reverification = service.VerificationPassed
	case run.Failure != "" && o.To == promotion.Failed:
		d.Reverification = service.VerificationFailed
	default:
		return o.invalid()
	}
	x.t.deployments.put(deploymentKey{d.Key, d.Number}, &d)
	entry := x.deploymentEntry(&d, "verification "+string(d.Reverification))
	entry.Action = new(VerifyDeployment).Name()
	entry.Run = run.ID
	entry.Reason = run.Failure
	x.record(entry, true)
	p.Failure = run.Failure
	x.finishPromotion(p, o.To, o.Message)
	return nil
}

// SupersededBy returns the promotions that an op without KeepWaiting ends when it requests or starts another.
// It reads that one's ID, Key and ReleaseNumber. It is part of those ops and so cannot change.
func SupersededBy(v *View, p *promotion.Promotion) []*promotion.Promotion {
	return slices.DeleteFunc(v.Promotions(p.Key), func(o *promotion.Promotion) bool {
		return o.ID == p.ID || o.Via != promotion.ViaPipeline || !o.State.Pending() || o.ReleaseNumber > p.ReleaseNumber
	})
}

// offer notes that a release has reached an environment's gates.
func (x *tx) offer(p *promotion.Promotion, keepWaiting bool) {
	lacks := x.view().Release(p.Release).Lacks
	x.editStage(p.Key, func(s *promotion.Stage) {
		var unoffered []int
		for _, number := range slices.Concat(s.Unoffered, lacks) {
			lacked := slices.Contains(lacks, number)
			if s.Awaits(number) && (lacked || number > p.ReleaseNumber) && !slices.Contains(unoffered, number) {
				unoffered = append(unoffered, number)
			}
		}
		s.Offered = max(s.Offered, p.ReleaseNumber)
		s.Unoffered = unoffered
	})
	if keepWaiting {
		return
	}
	for _, other := range SupersededBy(x.view(), p) {
		x.finishPromotion(new(*other), promotion.Superseded, fmt.Sprintf("superseded by %s in promotion %s", p.ReleaseName(), p.ID))
	}
}

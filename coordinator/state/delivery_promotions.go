package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/cluster/historylimit"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[RequestPromotion](3)
	addOp[DecidePromotion](3)
	addOp[CancelPromotion](3)
	addOp[ReviewPromotion](3)
}

const (
	// maxOpenPromotions bounds both the open promotions of a key and those that need a review.
	maxOpenPromotions     = 20
	maxPromotionApprovals = 100
)

// RequestPromotion stores a request with the leader's first evaluation of its gates.
// It is idempotent by ID.
type RequestPromotion struct {
	Request  promotion.Request
	Decision promotion.Decision
	// Refuse records the request as refused.
	Refuse bool `json:",omitempty"`
	// TakeOver, if set, is the version of the pipeline's pending promotion with the same ID,
	// which becomes the requester's own and keeps its approvals.
	TakeOver int `json:",omitempty"`
	// Own makes a guarded service the owner of what the release asks for. Every new request sets it.
	Own bool `json:",omitempty"`
	// KeepWaiting leaves the key's pending promotions to the leader, which ends each with AdvancePromotion.Supersede.
	// It also makes a takeover the key's latest decision. Every new request sets it.
	KeepWaiting bool `json:",omitempty"`
	// Repeat makes the open promotion with the same ID the key's latest decision. It reads only Older and Note of the request.
	Repeat bool `json:",omitempty"`
}

// Name returns "promotion.request".
func (*RequestPromotion) Name() string { return "promotion.request" }

func (o *RequestPromotion) apply(x *tx) error {
	v, req := x.view(), o.Request
	old, r := v.Promotion(req.ID), v.Release(req.Release)
	if o.Repeat {
		return o.repeat(x, old)
	}
	if old != nil && (o.TakeOver == 0 || !old.Automatic) {
		if old.Key != req.Key {
			return ci.FieldErrorf(ci.Conflict, "idempotency_key", "the idempotency key was used for another promotion")
		}
		return nil
	}
	if err := o.check(v, old, r); err != nil {
		return err
	}
	p := &promotion.Promotion{
		Tenant: r.Tenant, ReleaseNumber: r.Number, Image: cmp.Or(r.Digest, r.Image), Commit: r.Source.SHA, BuildRun: r.Run,
		Seq: x.nextPromotionSeq(req.Key), CreatedAt: x.stamp.Wall,
	}
	if old != nil {
		p = new(*old)
	}
	if o.KeepWaiting {
		p.Seq = x.nextPromotionSeq(req.Key)
	}
	req.Note = ci.Cut(req.Note, service.MaxMessage)
	p.Request, p.By = req, x.actor
	x.recordPromotion(p, "promotion.request", "requested by "+string(req.Via), req.Note)
	if req.WaiveUnreadable {
		x.recordPromotion(p, "promotion.waive", "gates whose input cannot be read are waived", req.Note)
	}
	if len(req.Leaves) > 0 {
		x.recordPromotion(p, "promotion.leave_data", "may start without "+strings.Join(req.Leaves, ", "), req.Note)
	}
	x.setDecision(p, o.Decision)
	if o.Refuse {
		x.finishPromotion(p, promotion.Refused, p.Message)
		return nil
	}
	x.putPromotion(p)
	if o.Own {
		x.ownRequested(req.Key, r)
	}
	switch {
	case req.Key.Sandbox != "":
		for _, other := range v.Promotions(req.Key) {
			if other.ID != p.ID && !other.State.Final() {
				x.stopPromotion(other, promotion.Superseded, "superseded by "+p.ReleaseName())
			}
		}
	case req.Via == promotion.ViaPipeline:
		x.offer(p, o.KeepWaiting)
	}
	return nil
}

func (o *RequestPromotion) repeat(x *tx, old *promotion.Promotion) error {
	if old == nil || old.Key != o.Request.Key || old.State.Final() || old.State == promotion.RollingBack {
		return ci.Errorf(ci.Conflict, "promotion %s has changed; try again", o.Request.ID)
	}
	p := new(*old)
	p.Seq = x.nextPromotionSeq(p.Key)
	p.RepeatedAt = x.stamp.Wall
	if p.State.Pending() && !p.Automatic {
		p.Older = o.Request.Older
	}
	x.putPromotion(p)
	x.recordPromotion(p, o.Name(), "requested again", ci.Cut(o.Request.Note, service.MaxMessage))
	return nil
}

func (o *RequestPromotion) check(v *View, old *promotion.Promotion, r *service.Release) error {
	req := o.Request
	if err := checkID("promotion", req.ID); err != nil {
		return err
	}
	switch {
	case r == nil || r.Service != req.Key.Service:
		return ci.FieldErrorf(ci.NotFound, "release", "service %s has no release %s", req.Key.Service, req.Release)
	case r.Deleted != nil:
		return CheckNotDeleted(r)
	case CheckNotRetired(v, r.Tenant, r.Service) != nil:
		return CheckNotRetired(v, r.Tenant, r.Service)
	case v.Environment(req.Key.Environment) == nil:
		return noEnvironment(req.Key.Environment)
	case o.TakeOver != 0 && (old == nil || old.Version != o.TakeOver || !old.State.Pending() || old.Release != r.ID || old.Key != req.Key):
		return ci.Errorf(ci.Conflict, "promotion %s has changed; try again", req.ID)
	case req.Via == promotion.ViaPipeline && !v.Pipeline(r.Service).Stages[req.Key.Environment].Awaits(r.Number):
		return ci.Errorf(ci.Conflict, "%s has already been offered %s or a newer release", req.Key, r.Name())
	case req.Via == promotion.ViaStep && v.OpenDeployStep(req.Step) == nil:
		return ci.Errorf(ci.Conflict, "step %s of run %s no longer waits for a deployment", req.Step.Step, req.Step.Run)
	}
	open, unreviewed := 0, 0
	for _, p := range v.Promotions(req.Key) {
		boundedByLeader := o.KeepWaiting && p.Via == promotion.ViaPipeline
		if !p.State.Final() && !boundedByLeader {
			open++
		}
		if p.NeedsReview() {
			unreviewed++
		}
	}
	// A full queue must not stop the pipeline, whose requests replace each other, or a first rollback.
	limit := maxOpenPromotions
	if req.Via == promotion.ViaRollback || req.BreakGlass {
		limit *= 2
	}
	switch {
	case open >= limit && old == nil && req.Via != promotion.ViaPipeline:
		return ci.Errorf(ci.Conflict, "%s has %d open promotions; cancel some with `slipway promotion cancel`", req.Key, open)
	case req.BreakGlass && unreviewed >= maxOpenPromotions:
		return ci.Errorf(ci.Conflict, "%s has %d break-glass promotions without a review; see `slipway promotion ls --needs-review`", req.Key, unreviewed)
	}
	return nil
}

// nextPromotionSeq does not use the log index, which a restore can lower.
func (x *tx) nextPromotionSeq(k service.Key) uint64 {
	if list := x.view().Promotions(k); len(list) > 0 {
		return list[len(list)-1].Seq + 1
	}
	return 1
}

// setDecision stores an evaluation in a pending promotion and drops the approvals that it voids.
func (x *tx) setDecision(p *promotion.Promotion, d promotion.Decision) {
	closed := func(d promotion.Decision) (gates []string) {
		for _, c := range d.Verdict.Unmet() {
			gates = append(gates, c.Source+" "+string(c.Gate))
		}
		return gates
	}
	if !d.Verdict.Open() && !slices.Equal(closed(p.Decision), closed(d)) {
		x.recordClosedGates(p, d)
	}
	var valid []promotion.Approval
	for _, a := range p.Approvals {
		if a.Revision == d.Revision {
			valid = append(valid, a)
		} else {
			x.recordPromotion(p, "promotion.void_approval", "the approval of "+a.User+" is void", "the configuration, a secret or a policy has changed")
		}
	}
	p.Decision, p.Approvals, p.State, p.Message = d, valid, promotion.Queued, "waits for its turn"
	if !d.Verdict.Open() {
		p.State, p.Message = promotion.Waiting, d.Verdict.Summary()
	}
}

// gateAuditLevel is the level from which the audit log tells a wait from a denial, and gives each reason once.
const gateAuditLevel = 10

// PreferredLevel returns gateAuditLevel.
func (*RequestPromotion) PreferredLevel() int { return gateAuditLevel }

// waitingGates are those that an ordinary promotion passes in time, or with an approval.
var waitingGates = []policy.Gate{
	policy.GateApprovals, policy.GateManual, policy.GateUpstream, policy.GateSoak, policy.GateWindow, policy.GateDependency,
}

// recordClosedGates audits a decision that keeps a promotion from starting.
func (x *tx) recordClosedGates(p *promotion.Promotion, d promotion.Decision) {
	if x.t.level.Level < gateAuditLevel {
		x.recordPromotion(p, "policy.deny", "a gate is closed", withPolicies(d.Verdict.Summary(), d))
		return
	}
	action := "policy.wait"
	var reasons []string
	for _, c := range d.Verdict.Unmet() {
		if !slices.Contains(waitingGates, c.Gate) {
			action = "policy.deny"
		}
		if !slices.Contains(reasons, c.Why) {
			reasons = append(reasons, c.Why)
		}
	}
	x.recordPromotion(p, action, "a gate is closed", withPolicies(strings.Join(reasons, "; "), d))
}

func withPolicies(text string, d promotion.Decision) string {
	return text + " (" + cmp.Or(strings.Join(d.Verdict.Policies, ", "), "no policy applies") + ")"
}

func (x *tx) recordPromotion(p *promotion.Promotion, action, what, reason string) {
	x.record(ci.AuditEntry{
		Action: action, Tenant: p.Tenant, SHA: p.Commit, Run: p.Step.Run, Step: p.Step.Step,
		After: fmt.Sprintf("%s, promotion %s: %s", p, p.ID, what), Reason: reason,
	}, true)
}

// putPromotion stores a changed copy of a promotion, and shows it in its deploy step.
func (x *tx) putPromotion(p *promotion.Promotion) {
	p.Version++
	p.Message = ci.Cut(p.Message, 2*service.MaxMessage)
	x.t.promotions.put(p.ID, p)
	x.showInStep(p)
	x.showInSandbox(p)
}

// finishPromotion ends a changed copy of a promotion, cancels its runs and prunes the key's history.
func (x *tx) finishPromotion(p *promotion.Promotion, state promotion.State, message string) {
	p.State, p.Message, p.FinishedAt, p.Finished = state, message, x.stamp.Wall, x.stamp.Cluster
	if r := x.view().Release(p.Release); r != nil {
		p.Image = cmp.Or(r.Digest, r.Image)
	}
	x.putPromotion(p)
	verb := map[promotion.State]string{
		promotion.Succeeded: "succeed", promotion.RolledBack: "rollback", promotion.Refused: "refuse", promotion.Rejected: "reject",
		promotion.Canceled: "cancel", promotion.Superseded: "supersede", promotion.Expired: "expire",
	}[state]
	x.recordPromotion(p, "promotion."+cmp.Or(verb, "fail"), string(state), p.Message)
	for _, run := range []promotion.Run{p.DeployRun, p.VerifyRun, p.RollbackRun} {
		if r := x.view().Run(run.ID); r != nil && !r.State.Terminal() {
			x.nested(&CancelRun{Run: r.ID, Note: fmt.Sprintf("promotion %s has ended: %s", p.ID, state)})
		}
	}
	finished := 0
	for _, old := range slices.Backward(x.view().Promotions(p.Key)) {
		if old.State.Final() && !old.NeedsReview() && old.ID != p.ID {
			if finished++; finished >= historylimit.Rows(keptPromotions) {
				x.t.promotions.delete(old.ID)
			}
		}
	}
}

// nested applies an op as part of another, which has checked its conditions. The panic undoes the log entry.
func (x *tx) nested(op Op) {
	outer := x.op
	x.op = op.Name()
	if err := op.apply(x); err != nil {
		panic(err)
	}
	x.op = outer
}

// stopPromotion ends an open promotion together with its rollout.
func (x *tx) stopPromotion(old *promotion.Promotion, state promotion.State, message string) {
	v := x.view()
	switch d := v.Deployment(old.Key, cmp.Or(old.RollbackDeployment, old.Deployment)); {
	case d == nil:
	case !d.Phase.Terminal():
		x.nested(&EndDeployment{Key: d.Key, Number: d.Number, Phase: service.PhaseCanceled, Reason: message})
	case d.Phase == service.PhaseSucceeded && old.State == promotion.RollingBack:
		x.restored(old.Key, d)
	case d.Phase == service.PhaseSucceeded:
		if old.State == promotion.Deploying {
			x.rolledOut(old)
		}
		message += "; " + old.ReleaseName() + " was already deployed"
	}
	x.finishPromotion(new(*old), state, message)
}

// stopPromotions ends the open promotions and the soak time of a service that is being removed.
func (x *tx) stopPromotions(k service.Key) {
	for _, p := range x.view().Promotions(k) {
		if !p.State.Final() {
			x.stopPromotion(p, promotion.Canceled, "the service was removed")
		}
	}
	x.editStage(k, func(s *promotion.Stage) { x.serves(s, "") })
}

func (x *tx) promotion(id string) (*promotion.Promotion, error) {
	p, ok := x.t.promotions.get(id)
	if !ok {
		return nil, ci.FieldErrorf(ci.NotFound, "id", "there is no promotion %q", ci.Cut(id, maxID))
	}
	return p, nil
}

// DecidePromotion approves or rejects a pending promotion. The caller has checked that the user may.
type DecidePromotion struct {
	ID   string
	User string
	// Revision is what the user approves.
	Revision string `json:",omitempty"`
	Reject   bool   `json:",omitempty"`
	Note     string `json:",omitempty"`
	// Resumes is the hold that the approval also lifts.
	Resumes string `json:",omitempty"`
	// Confirms is promotion.Approval.Confirms.
	Confirms string `json:",omitempty" level:"10" optional:"true"`
}

// Name returns "promotion.approve".
func (*DecidePromotion) Name() string { return "promotion.approve" }

func (o *DecidePromotion) apply(x *tx) error {
	old, err := x.promotion(o.ID)
	if err != nil {
		return err
	}
	own := func(a promotion.Approval) bool { return a.User == o.User }
	switch {
	case o.Reject && old.State == promotion.Rejected:
		return nil
	case !o.Reject && old.State.Active() && slices.ContainsFunc(old.Approvals, own):
		return nil
	case !old.State.Pending():
		return ci.Errorf(ci.Conflict, "promotion %s of %s no longer waits for a decision: its state is %s (%s)", old.ID, old, old.State, old.Message)
	case !o.Reject && len(old.Approvals) >= maxPromotionApprovals:
		return ci.Errorf(ci.Conflict, "promotion %s has reached the limit of %d approvals", old.ID, maxPromotionApprovals)
	}
	p, note := new(*old), ci.Cut(o.Note, service.MaxMessage)
	if o.Reject {
		x.finishPromotion(p, promotion.Rejected, withNote("rejected by "+o.User, note))
		return nil
	}
	approval := promotion.Approval{User: o.User, Revision: o.Revision, Note: note, At: x.stamp.Wall, Resumes: o.Resumes, Confirms: o.Confirms}
	p.Approvals = append(slices.DeleteFunc(slices.Clone(p.Approvals), own), approval)
	x.putPromotion(p)
	what := "revision " + o.Revision + " approved by " + o.User
	if o.Resumes != "" {
		what += ", which resumes " + p.Key.Environment
	}
	if o.Confirms != "" {
		what += ", who has seen the commits that it removes"
	}
	x.recordPromotion(p, o.Name(), what, note)
	return nil
}

// CancelPromotion withdraws a promotion, or stops its rollout or verification.
type CancelPromotion struct {
	ID   string
	Note string `json:",omitempty"`
}

// Name returns "promotion.cancel".
func (*CancelPromotion) Name() string { return "promotion.cancel" }

func (o *CancelPromotion) apply(x *tx) error {
	p, err := x.promotion(o.ID)
	switch {
	case err != nil || p.State == promotion.Canceled:
		return err
	case p.State.Final():
		return ci.Errorf(ci.Conflict, "promotion %s has already ended: its state is %s", p.ID, p.State)
	}
	x.stopPromotion(p, promotion.Canceled, withNote("canceled by "+x.actor.Name, o.Note))
	return nil
}

// ReviewPromotion records the review of a break-glass promotion by a signed-in user.
type ReviewPromotion struct{ ID, User, Note string }

// Name returns "promotion.review".
func (*ReviewPromotion) Name() string { return "promotion.review" }

// CheckReview returns why a user cannot review a promotion, or nil.
func CheckReview(p *promotion.Promotion, user string) error {
	switch {
	case p.Review == nil:
		return ci.Errorf(ci.Conflict, "promotion %s needs no review: it has not started with break-glass", p.ID)
	case p.Review.By != "":
		return ci.Errorf(ci.Conflict, "%s has already reviewed promotion %s", p.Review.By, p.ID)
	case user == p.Requester:
		return ci.Errorf(ci.Forbidden, "%s requested promotion %s, so another administrator must review it", user, p.ID)
	}
	return nil
}

func (o *ReviewPromotion) apply(x *tx) error {
	old, err := x.promotion(o.ID)
	if err != nil || old.Review != nil && old.Review.By == o.User {
		return err
	}
	if err := CheckReview(old, o.User); err != nil {
		return err
	}
	p := new(*old)
	p.Review = &promotion.Review{Due: old.Review.Due, By: o.User, At: x.stamp.Wall, Note: ci.Cut(o.Note, service.MaxMessage)}
	x.putPromotion(p)
	x.recordPromotion(p, o.Name(), "break-glass reviewed by "+o.User, p.Review.Note)
	return nil
}

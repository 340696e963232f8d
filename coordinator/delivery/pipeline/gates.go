package pipeline

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	gates "github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// Evaluation is the result of a promotion's gates at one time.
type Evaluation struct {
	promotion.Decision
	facts gates.Promotion
	// rules are the distinct approval rules of the service files that apply.
	rules []*policy.Approvals
	// deadEnd is set if the request can never open its history or data gate, so that waiting is of no use.
	deadEnd bool
}

// evaluate decides whether a deployment may go ahead, whatever has started it: the pipeline, a user, a deploy step, a job,
// a pull request or a failed verification. It returns an error if the state would refuse the deployment whatever the gates say.
func (d decider) evaluate(p *promotion.Promotion) (Evaluation, error) {
	var shipped changes
	isRollback := p.Via == promotion.ViaRollback
	if !isRollback || !p.Automatic { // a failed release must not wait for the forge
		shipped = d.shipped(p.Key, p.Release)
	}
	if p.Key.Sandbox != "" || isRollback { // a sandbox is disposable, and a rollback returns to earlier code with that code's data
		return evaluateRules(d.v, p, d.now, shipped)
	}
	shipped.dependencies = d.dependencies(p.Release)
	lost := d.lostData(d.v.Release(p.Release))
	v := d.v
	if lost.awaitsHandover(p) {
		// The former name still holds host names, quota and secrets. The rules judge what the handover will leave.
		var err error
		v, err = state.AfterHandover(d.v, p.Key, lost.former, d.now)
		if err != nil {
			return Evaluation{}, err
		}
	}
	e, err := evaluateRules(v, p, d.now, shipped)
	if err != nil {
		return Evaluation{}, err
	}
	e.Verdict.Conditions = append(e.Verdict.Conditions, lost.gates(d.v, p)...)
	e.addHistoryGate(d.v, p, shipped)
	e.offerRetry(p)
	return e, nil
}

// evaluateRules evaluates the gates of package policy: those of policies and service files, blocks and holds. It is pure.
func evaluateRules(v *state.View, p *promotion.Promotion, now time.Time, shipped changes) (Evaluation, error) {
	d, err := v.PlanDeployment(state.DeploymentOf(p))
	if err != nil {
		return Evaluation{}, err
	}
	r := v.Release(d.Release)
	if err := checkJob(v, p, r); err != nil {
		return Evaluation{}, err
	}
	if p.Key.Sandbox == "" && r.File.For(p.Key.Environment).Sandbox != nil {
		return Evaluation{}, ci.FieldErrorf(ci.Invalid, "environment", "environment %s holds the sandboxes of %s, which pull requests deploy", p.Key.Environment, r.Service)
	}
	e := Evaluation{rules: v.GuardOf(r.Tenant, p.Key, &r.File).Approvals, facts: facts(v, p, r, now, shipped)}
	e.addInfluences(v, p, d)
	hasGates := guarded(v, p.Key, r) || len(e.facts.SecretsOf)+len(e.facts.Calls) > 0
	if !hasGates {
		e.unguard(p)
	}
	e.Changes = shipped.summary(v, p.Key)
	e.Revision = revision(d, gates.EvaluatePromotion(e.facts).Policies, e.rules)
	onlyTag := hasGates && unresolved(r, d)
	if onlyTag { // a release's digest is set once, so from then on its ID stands for it
		e.Revision += "-tag"
	}
	for _, a := range p.Approvals {
		if NotCounted(v, r.Tenant, e.Revision, a, now) == "" {
			e.facts.Approvals = append(e.facts.Approvals, gates.Approval{User: user(v, a.User, now), At: a.At})
			if a.Resumes != "" && a.Resumes == e.facts.Hold {
				e.facts.ResumedBy = a.User
				e.Resumes = true
			}
		}
	}
	decision := gates.EvaluatePromotion(e.facts)
	e.Verdict, e.AutoRollback, e.ReviewWithin = decision.Verdict, decision.AutoRollback && p.Key.Sandbox == "", decision.ReviewWithin
	for _, rule := range e.rules {
		with := e.facts
		with.ServiceApprovals = rule
		for _, c := range gates.EvaluatePromotion(with).Conditions {
			if c.Gate == policy.GateApprovals && c.Source == policy.SourceServiceFile {
				e.Verdict.Conditions = append(e.Verdict.Conditions, c)
			}
		}
	}
	if onlyTag {
		e.awaitDigest(v, p, r)
	}
	e.Verify = verification(v, p.Key, r)
	e.Reverifies = p.Via == promotion.ViaRollback && e.Verify != nil && e.Verify.Repo != ""
	e.offerResume()
	return e, nil
}

// hold returns the hold that closes a gate, or "".
func (e *Evaluation) hold() string {
	if slices.ContainsFunc(e.Verdict.Unmet(), func(c policy.Condition) bool { return c.Gate == policy.GateHold }) {
		return e.facts.Hold
	}
	return ""
}

// offerResume corrects the remedy of a hold that the next approval lifts.
func (e *Evaluation) offerResume() {
	if !slices.ContainsFunc(e.Verdict.Unmet(), policy.Condition.AsksUsers) {
		return
	}
	for i := range e.Verdict.Conditions {
		c := &e.Verdict.Conditions[i]
		if c.Gate == policy.GateHold && !c.Met {
			c.Remedy = "an approval also resumes " + e.facts.Environment
		}
	}
}

// unguard leaves an environment without a policy or approvals open to direct changes. Only
// the pipeline and `promote` follow the pipeline's order there. A hold applies everywhere.
func (e *Evaluation) unguard(p *promotion.Promotion) {
	if p.Via == promotion.ViaPipeline || p.Via == promotion.ViaPromote {
		return
	}
	e.facts.Upstream = nil
	e.facts.Rollback = e.facts.Rollback && p.Automatic
	if p.Via == promotion.ViaRollback {
		e.facts.Unreviewed = nil
	}
}

// NotCounted says why no gate of a pending promotion sees an approval, or returns "". revision is the promotion's current one.
func NotCounted(v *state.View, tenant ci.TenantID, revision string, a promotion.Approval, now time.Time) string {
	rights, _ := v.Rights(a.User, now)
	switch {
	case !rights.In(tenant).Covers(ci.RoleMember):
		return a.User + " is no longer a member of tenant " + string(tenant)
	case a.Revision != revision:
		return "the image, the configuration, a secret or a policy has changed since"
	}
	return ""
}

// CheckApprover returns why a user's approval would not count, or nil.
func (e *Evaluation) CheckApprover(v *state.View, name string, now time.Time) error {
	if !slices.ContainsFunc(e.Verdict.Conditions, policy.Condition.AsksUsers) {
		return ci.Errorf(ci.Conflict, "the promotion needs no approval")
	}
	var err error
	for i := range max(len(e.rules), 1) {
		with := e.facts
		if i < len(e.rules) {
			with.ServiceApprovals = e.rules[i]
		}
		if err = gates.CheckApprover(with, user(v, name, now)); err == nil {
			return nil
		}
	}
	return ci.Errorf(ci.Forbidden, "%w", err)
}

// HasApproved reports whether a user has approved the current revision, and the approval has not expired.
func (e *Evaluation) HasApproved(name string) bool {
	expired := slices.ContainsFunc(e.Verdict.Unmet(), func(c policy.Condition) bool { return strings.Contains(c.Why, "the approval of "+name+" has expired") })
	return !expired && slices.ContainsFunc(e.facts.Approvals, func(a gates.Approval) bool { return a.User.Name == name })
}

// NeedsApproval reports whether a promotion waits for an approval.
func NeedsApproval(p *promotion.Promotion) bool { return p.NeedsApproval() }

// waits reports whether a user's request is worth keeping: approvals or time will open every closed gate.
func (e *Evaluation) waits() bool {
	return !e.deadEnd && !slices.ContainsFunc(e.Verdict.Unmet(), refuses)
}

// refuses reports whether a closed gate refuses a user's request, instead of keeping it waiting.
func refuses(c policy.Condition) bool {
	switch c.Gate {
	case policy.GateApprovals, policy.GateDigest, policy.GateDependency, policy.GateHistory, policy.GateRename, policy.GateData:
		return false
	case policy.GateSoak: // it is running if it changes, and paused if it has no remedy
		return c.Remedy != "" && c.Changes.IsZero()
	case policy.GateWindow:
		return c.Changes.IsZero()
	case policy.GateBreakGlass: // a policy has accepted the requester and asks for a second person
		return c.Source == policy.SourceBuiltIn
	default:
		return true
	}
}

func facts(v *state.View, p *promotion.Promotion, r *service.Release, now time.Time, shipped changes) gates.Promotion {
	pipeline := v.Pipeline(r.Service)
	in := gates.Promotion{
		Now: now, Policies: v.Policies(r.Tenant), Tenant: r.Tenant, Service: r.Service,
		Environment: p.Key.Environment, Tier: string(v.Environment(p.Key.Environment).Tier),
		Automatic: p.Automatic, Requester: user(v, p.Requester, now), Rollback: p.Via == promotion.ViaRollback,
		Retried: !p.Automatic && !chosen(v, p, policy.GateHold), BreakGlass: p.BreakGlass, Reason: p.Note, Upstream: upstream(v, p.Key, r), RunsNothing: runsNothing(v, p.Key, r),
		Dependencies: shipped.dependencies, WaiveUnreadable: p.WaiveUnreadable,
		Release: gates.Release{
			ID: r.Name(), Image: cmp.Or(r.Digest, r.Image), SHA: r.Source.SHA, Ref: r.Source.Ref,
			Built: r.Run != "", Protected: r.Trust == ci.TrustProtected, DefaultBranch: onDefaultBranch(v, spanOf(v, p.Key, r.ID).repo, r.Source),
			AuthorsUnknown: shipped.unread, AuthorsIncomplete: shipped.truncated || shipped.imageTruncated, Unlinked: unlinked(v, r),
			Authors: authors(v, r, shipped), Files: shipped.files, ChangesKnown: shipped.complete, Verified: map[string]gates.Verification{},
			Predecessors: map[string][]time.Duration{},
		},
	}
	for _, c := range shipped.commits {
		in.Release.Commits = append(in.Release.Commits, gates.Commit{SHA: c.SHA, Author: c.Author, Message: c.Message})
	}
	for name, stage := range pipeline.Stages {
		if verified, ok := stage.Verification(r.ID); ok {
			clock := v.Clock()
			in.Release.Verified[name] = gates.Verification{
				At: clock.Start(verified.At, now), Until: clock.Start(verified.Until, now), Paused: clock.Start(verified.Paused, now),
				Idle: verified.Idle, Crashed: verified.Crashed,
				Down: down(v, service.Key{Environment: name, Service: r.Service}, r),
			}
			in.Release.Predecessors[name] = predecessors(v, p.Key, stage, r)
		}
	}
	if b := v.BlockOf(r); b != nil {
		in.Release.Blocked = b.Reason + " (" + b.By.Name + ")"
	}
	if p.Key.Sandbox == "" {
		in.Hold = pipeline.Stages[p.Key.Environment].Hold
	}
	for _, other := range v.Promotions(p.Key) {
		if other.NeedsReview() {
			in.Unreviewed = append(in.Unreviewed, gates.PendingReview{ID: other.ID, Due: other.Review.Due})
		}
	}
	return in
}

// predecessors returns the soak times in a stage of the releases before r that have not reached a key, newest first.
func predecessors(v *state.View, k service.Key, stage promotion.Stage, r *service.Release) (soaked []time.Duration) {
	current := serving(v, k)
	for _, record := range slices.Backward(stage.Verified) {
		other := v.Release(record.Release)
		if other == nil || other.Number >= r.Number || record.Until.IsZero() {
			continue
		}
		if current != nil && other.Number <= current.Number {
			break
		}
		soaked = append(soaked, cmp.Or(record.Paused, record.Until).Sub(record.At))
	}
	return soaked
}

func user(v *state.View, name string, now time.Time) gates.User {
	if u := state.UserAt(v, name, now); u != nil {
		return gates.User{Name: name, Groups: u.GroupsAt(now), Guest: u.CheckApprover() != nil}
	}
	return gates.User{Name: name}
}

func onDefaultBranch(v *state.View, link ci.RepoID, src ci.Source) bool {
	repo := v.Repo(link)
	return repo != nil && src.Ref == "refs/heads/"+repo.DefaultBranch
}

// revision identifies what an approval is given for.
func revision(d *service.Deployment, policies []string, rules []*policy.Approvals) string {
	text, _ := json.Marshal([]any{d.Release, d.Restores, d.Config, d.Secrets, policies, rules}) // plain data cannot fail
	return fmt.Sprintf("%.6x", sha256.Sum256(text))
}

// serving returns the release that a key runs, or nil.
func serving(v *state.View, k service.Key) *service.Release {
	if s := v.Service(k); s != nil {
		if d := v.Deployment(k, s.Current); d != nil {
			return v.Release(d.Release)
		}
	}
	return nil
}

// down reports whether a key should have instances of a release, and no responsive host has a healthy one.
func down(v *state.View, k service.Key, r *service.Release) bool {
	s := v.Service(k)
	return serving(v, k) == r && s.Replicas(v.Deployment(k, s.Current)) > 0 && v.HealthyInstances(s) == 0
}

// guarded reports whether a policy or a service file's approvals protect a key.
func guarded(v *state.View, k service.Key, r *service.Release) bool {
	return v.GuardOf(r.Tenant, k, &r.File).Any()
}

// preceding returns the environment before another in a file's pipeline, or "".
func preceding(f *service.File, environment string) string {
	if i := slices.Index(f.Pipeline, environment); i > 0 {
		return f.Pipeline[i-1]
	}
	return ""
}

// runsNothing reports whether a release would have no instance at a key.
func runsNothing(v *state.View, k service.Key, r *service.Release) bool {
	c, s := r.File.For(k.Environment).Config, v.Service(k)
	return c.Workflow == "" && c.Replicas == 0 && (s == nil || s.Scale == nil)
}

// ready reports whether the pipeline's order lets a release go from an environment to a key.
func ready(v *state.View, k service.Key, r *service.Release, from string) bool {
	record, verified := v.Pipeline(k.Service).Stages[from].Verification(r.ID)
	return verified && (!record.Idle || runsNothing(v, k, r))
}

// upstream returns where a release must be verified first, by its own file and by the protected branch's.
func upstream(v *state.View, k service.Key, r *service.Release) (list []string) {
	if k.Sandbox != "" {
		return nil
	}
	if own := preceding(&r.File, k.Environment); own != "" {
		list = append(list, own)
	}
	other := ""
	if protected := v.Pipeline(r.Service).Rules; protected != nil {
		other = preceding(&protected.File, k.Environment)
	} else if current := serving(v, k); current != nil {
		other = preceding(&current.File, k.Environment)
	}
	if v.Environment(other) != nil && !slices.Contains(list, other) {
		list = append(list, other)
	}
	return list
}

// verification returns the workflow that verifies a release, or nil. A release that is not from a
// protected ref cannot bring weaker tests, except to its own sandbox.
func verification(v *state.View, k service.Key, r *service.Release) *promotion.Verify {
	own, protected := r.File.For(k.Environment).Verify, v.Pipeline(r.Service).Rules
	if protected != nil && r.Trust != ci.TrustProtected && k.Sandbox == "" {
		if theirs := protected.File.For(k.Environment).Verify; theirs != nil {
			return &promotion.Verify{Verify: *theirs, Repo: protected.Repo, Source: protected.Source}
		}
	}
	if own == nil {
		return nil
	}
	repo, source := workflowSource(v, r)
	return &promotion.Verify{Verify: *own, Repo: repo, Source: source}
}

// workflowSource returns the commit that holds a release's workflows: its own, or else the protected branch's.
func workflowSource(v *state.View, r *service.Release) (ci.RepoID, ci.Source) {
	if protected := v.Pipeline(r.Service).Rules; r.Repo == "" && protected != nil {
		return protected.Repo, protected.Source
	}
	return r.Repo, r.Source
}

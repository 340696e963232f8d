package pipeline

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// setbackLife is how long a failed promotion needs attention if its release does not serve.
const setbackLife = 7 * 24 * time.Hour

// Attention is a failure or a waiting state of a service in an environment.
// The message of the same name in overview.proto describes the fields and lists the kinds.
type Attention struct {
	Kind                  string
	Failure               bool
	Release               string
	Title, Detail, Remedy string
	Since, Until          time.Time
	Promotion             *promotion.Promotion
	Run                   ci.RunID
	Actions               []Action
}

// ActionKind is something that a user can do about an Attention.
type ActionKind string

// The kinds of Action.
const (
	ActionApprove       ActionKind = "approve"
	ActionReject        ActionKind = "reject"
	ActionCancel        ActionKind = "cancel"
	ActionReview        ActionKind = "review"
	ActionPromote       ActionKind = "promote"
	ActionResume        ActionKind = "resume"
	ActionRetry         ActionKind = "retry"
	ActionRetryRun      ActionKind = "retry_run"
	ActionBreakGlass    ActionKind = "break_glass"
	ActionRollback      ActionKind = "rollback"
	ActionCancelRollout ActionKind = "cancel_rollout"
	ActionUnblock       ActionKind = "unblock"
	ActionSetSecret     ActionKind = "set_secret"
)

// Action is an action that suits an Attention. Whether a user may take it is a separate decision.
type Action struct {
	Kind            ActionKind
	Release, Secret string
	Recommended     bool
}

// attender finds what needs attention at one key. It is pure.
type attender struct {
	v       *state.View
	key     service.Key
	now     time.Time
	results Results
}

// Attend returns the failures and the waiting states of a key's promotions.
func (all Results) Attend(v *state.View, k service.Key, now time.Time) (list []Attention) {
	a := attender{v: v, key: k, now: now, results: all}
	list = slices.Concat(a.blocked(), a.setback())
	hold := a.hold(list)
	for _, p := range v.Promotions(k) {
		switch {
		case OvertakenBy(v, p) != nil:
		case p.State == promotion.Waiting:
			list = append(list, a.waiting(p))
		case p.NeedsReview():
			list = append(list, Attention{
				Kind: "review", Release: p.ReleaseName(), Promotion: p, Since: p.StartedAt, Detail: p.Note,
				Title:   fmt.Sprintf("%s reached %s by break-glass and needs a review", p.ReleaseName(), k.Environment),
				Remedy:  "a tenant administrator other than " + p.Requester + " can review it",
				Actions: []Action{{Kind: ActionReview, Recommended: true}},
			})
		}
	}
	return slices.Concat(list, hold, a.rollout())
}

// RollbackAction returns the action that restores the last good deployment of a key.
func RollbackAction(v *state.View, k service.Key, recommended bool) Action {
	d := RollbackTarget(v, k, SecretsCurrent)
	if d == nil {
		return Action{Kind: ActionRollback}
	}
	return Action{Kind: ActionRollback, Release: v.Release(d.Release).Name(), Recommended: recommended}
}

func (a attender) open(match func(*promotion.Promotion) bool) bool {
	return slices.ContainsFunc(a.v.Promotions(a.key), func(p *promotion.Promotion) bool { return !p.State.Final() && match(p) })
}

// held returns why the pipeline's promotions wait, or "". A hold means nothing where no release arrives automatically.
func (a attender) held() string {
	p := a.v.Pipeline(a.key.Service)
	if len(p.Built) == 0 || !slices.Contains(Order(a.v, a.key.Service), a.key.Environment) {
		return ""
	}
	return p.Stages[a.key.Environment].Hold
}

func (a attender) blocked() []Attention {
	r := serving(a.v, a.key)
	if r == nil || a.open(rollsBack) {
		return nil
	}
	b := a.v.BlockOf(r)
	if b == nil {
		return nil
	}
	return []Attention{{
		Kind: "blocked", Failure: true, Release: r.Name(), Since: b.At,
		Title:  fmt.Sprintf("%s is blocked, but still serves in %s", r.Name(), a.key.Environment),
		Detail: "blocked by " + b.By.Name + ": " + b.Reason, Remedy: "a member can roll back, or promote a fix",
		Actions: []Action{RollbackAction(a.v, a.key, true), {Kind: ActionUnblock, Release: r.Name()}},
	}}
}

// lastOutcome returns the latest promotion that has succeeded or failed, or nil.
func (a attender) lastOutcome() (last *promotion.Promotion) {
	outcomes := []promotion.State{promotion.Succeeded, promotion.Failed, promotion.RolledBack, promotion.RollbackFailed}
	for _, p := range a.v.Promotions(a.key) {
		if slices.Contains(outcomes, p.State) && (last == nil || p.Finished >= last.Finished) {
			last = p
		}
	}
	return last
}

// setback reports a failed release that still serves, and the last promotion if it failed and nothing follows it yet.
func (a attender) setback() (list []Attention) {
	env, live := a.key.Environment, serving(a.v, a.key)
	if live != nil && !a.open(func(p *promotion.Promotion) bool { return rollsBack(p) || p.State.Active() }) {
		if result := ResultsIn(a.v, a.key)[live.ID]; result.Bad() {
			item := Attention{
				Kind: "failed", Failure: true, Release: live.Name(), Title: fmt.Sprintf("%s failed in %s and still serves", live.Name(), env),
				Detail: result.Reason, Remedy: "a member can roll back, or push a fix", Actions: []Action{RollbackAction(a.v, a.key, true)},
			}
			if p := a.v.Promotion(result.Promotion); p != nil {
				item.Promotion, item.Detail, item.Since, item.Run = p, p.Message, p.FinishedAt, p.VerifyRun.ID
				item.Actions = append(item.Actions, a.retry(p)...)
			}
			list = append(list, item)
		}
	}
	p := a.lastOutcome()
	if p == nil || p.State == promotion.Succeeded || a.now.Sub(p.FinishedAt) > setbackLife || len(list) > 0 && list[0].Promotion == p {
		return list
	}
	r := a.v.Release(p.Release)
	followed := a.open(func(o *promotion.Promotion) bool { return o.Seq > p.Seq || o.State.Active() })
	if r == nil || r.Deleted != nil || followed || a.v.BlockOf(r) != nil {
		return list
	}
	item := Attention{
		Kind: "failed", Failure: true, Release: r.Name(), Promotion: p, Detail: p.Message, Since: p.FinishedAt,
		Title: r.Name() + " failed in " + env, Run: cmp.Or(p.VerifyRun.ID, p.DeployRun.ID), Remedy: "push a fix",
	}
	switch {
	case p.Via == promotion.ViaRollback && p.Failure != "":
		if a.v.Service(a.key) == nil || a.v.Service(a.key).Current != p.Deployment { // a restart has replaced it
			return list
		}
		item.Title = fmt.Sprintf("%s was restored in %s, but fails its verification", r.Name(), env)
		item.Remedy = "a member can restart it with the current secrets, roll back again, or push a fix"
		item.Actions = append(a.retry(p), RollbackAction(a.v, a.key, false))
	case p.Via == promotion.ViaRollback:
		item.Title, item.Remedy = fmt.Sprintf("the rollback to %s failed in %s", r.Name(), env), "a member can roll back again, or push a fix"
		item.Actions = []Action{RollbackAction(a.v, a.key, true)}
	case p.Deployment == 0 || a.v.Deployment(a.key, p.Deployment).Stalled():
		item.Kind, item.Title = "not_started", fmt.Sprintf("%s could not start in %s", r.Name(), env)
		item.Remedy = "remove the cause, and try again"
		for _, s := range SecretsOf(a.v, a.key, r) {
			if s.Found == nil && !s.Registry {
				item.Remedy = "a tenant administrator can set the secret; then try again"
				item.Actions = append(item.Actions, Action{Kind: ActionSetSecret, Secret: s.Name, Recommended: true})
			}
		}
		item.Actions = append(item.Actions, Action{Kind: ActionRetry, Release: r.Name(), Recommended: a.results.Failure(r.ID) == ""})
	case p.State == promotion.RolledBack:
		item.Title += " and was rolled back"
	}
	if item.Actions == nil && a.held() != "" {
		item.Remedy = fmt.Sprintf("push a fix; %s is on hold, so a member then resumes it with that release", env)
	}
	if item.Actions == nil && a.retry(p) != nil {
		item.Actions = a.retry(p)
		item.Remedy = "retry it if the cause was outside the release, or " + item.Remedy
	}
	return append(list, item)
}

// retry returns the action that repeats a promotion whose run has failed, if that is possible.
func (a attender) retry(p *promotion.Promotion) []Action {
	_, err := RetryOf(a.v, p)
	if err != nil || cmp.Or(p.VerifyRun.ID, p.DeployRun.ID) == "" {
		return nil
	}
	return []Action{{Kind: ActionRetryRun, Release: p.ReleaseName()}}
}

// waiting describes a promotion with a closed gate.
func (a attender) waiting(p *promotion.Promotion) Attention {
	name, env, closed := p.ReleaseName(), a.key.Environment, p.Decision.Verdict.Unmet()
	has := func(gates ...policy.Gate) bool {
		return slices.ContainsFunc(closed, func(c policy.Condition) bool { return slices.Contains(gates, c.Gate) })
	}
	subject, failure := withRef(a.v, p), a.results.Failure(p.Release)
	if p.Via == promotion.ViaRollback {
		subject, failure = "the rollback to "+subject, ResultsIn(a.v, a.key)[p.Release].Failure()
	}
	good := failure == "" && !has(policy.GateBlocked)
	item := Attention{Kind: "gate", Release: name, Promotion: p, Since: p.CreatedAt, Title: subject + " is waiting for " + env}
	item.Detail, item.Remedy = explain(closed)
	if NeedsApproval(p) {
		item.Kind, item.Title = "approval", subject+" needs approval for "+env
		item.Actions = []Action{{Kind: ActionApprove, Recommended: good}, {Kind: ActionReject}}
	}
	switch {
	case has(policy.GateData):
		item.Kind, item.Title = "gate", subject+" would start without some of its data in "+env
		item.Actions = []Action{{Kind: ActionCancel}}
		return item
	case has(policy.GateHistory) && NeedsApproval(p) && p.Decision.Changes.Removal() != "":
		item.Title = subject + " would remove commits from " + env + " and needs approval"
		item.Actions[0].Recommended = false
	case has(policy.GateHistory):
		item.Kind, item.Title = "gate", subject+" may remove commits from "+env
		item.Actions = []Action{{Kind: ActionPromote, Release: name}, {Kind: ActionCancel}}
		if good {
			return item
		}
		item.Actions = nil
	case has(policy.GateRename) && len(closed) == 1:
		item.Title = subject + " is waiting for a handover in " + env
	case has(policy.GateHold) && NeedsApproval(p):
		item.Kind, item.Title = "hold", subject+" is on hold for "+env+" and needs approval"
		item.Detail = a.v.Pipeline(a.key.Service).Stages[env].Hold
	case has(policy.GateHold):
		item.Kind, item.Title = "hold", subject+" is on hold for "+env
		item.Detail, item.Remedy = a.v.Pipeline(a.key.Service).Stages[env].Hold, "a member can resume "+env+" with this release"
		if good {
			item.Actions = slices.Insert(item.Actions, 0, Action{Kind: ActionResume, Release: name, Recommended: true})
		}
	case has(policy.GateManual) && good:
		item.Kind, item.Title = "gate", subject+" is ready to be promoted to "+env
		item.Actions = slices.Insert(item.Actions, 0, Action{Kind: ActionPromote, Release: name, Recommended: true})
	case good && !p.BreakGlass && p.Via != promotion.ViaRollback &&
		has(policy.GateSoak, policy.GateWindow, policy.GateFreeze, policy.GateDeny):
		item.Actions = append(item.Actions, Action{Kind: ActionBreakGlass, Release: name})
	}
	if has(policy.GateBlocked) {
		item.Actions = append(item.Actions, Action{Kind: ActionUnblock, Release: name})
	}
	if failure != "" {
		item.Title, item.Remedy = fmt.Sprintf("%s is waiting for %s, but %s", subject, env, failure), "cancel it, or push a fix"
	}
	if !good || !NeedsApproval(p) {
		item.Actions = append(item.Actions, Action{Kind: ActionCancel, Recommended: !good})
	}
	// A soak with a remedy ends only if the next release does not replace this one first.
	uncertain := func(c policy.Condition) bool {
		return c.Changes.IsZero() || (c.Gate == policy.GateSoak && c.Remedy != "")
	}
	if !slices.ContainsFunc(closed, uncertain) {
		for _, c := range closed {
			if c.Changes.After(item.Until) {
				item.Until = c.Changes
			}
		}
	}
	return item
}

// hold reports a hold that no open promotion shows or is about to lift. A failure may have explained it already.
func (a attender) hold(failures []Attention) []Attention {
	why, env := a.held(), a.key.Environment
	if why == "" || a.open(func(p *promotion.Promotion) bool {
		return p.State.Active() || p.Via != promotion.ViaRollback && !p.Older
	}) {
		return nil
	}
	item := Attention{Kind: "hold", Title: env + " is on hold", Detail: why, Remedy: "push a fix; a member then resumes " + env + " with it"}
	if last := a.lastOutcome(); last != nil {
		item.Since = last.FinishedAt
	}
	explains := func(f Attention) bool { return f.Kind == "failed" }
	if r := a.results.Next(a.v, a.key); r != nil {
		item.Release, item.Remedy = r.Name(), "a member can resume "+env+" with "+r.Name()
		item.Actions = []Action{{Kind: ActionResume, Release: r.Name(), Recommended: true}}
		explains = func(f Attention) bool { return f.Release == r.Name() } // trying it again lifts the hold
	}
	if slices.ContainsFunc(failures, explains) {
		return nil
	}
	return []Attention{item}
}

// rollout reports a rollout that waits for its canary or for a place to run.
func (a attender) rollout() []Attention {
	s := a.v.Service(a.key)
	if s == nil || s.Target == 0 {
		return nil
	}
	d := a.v.Deployment(a.key, s.Target)
	name := a.v.Release(d.Release).Name()
	item := Attention{
		Kind: "rollout", Release: name, Since: d.StartedAt, Promotion: a.v.ActivePromotion(a.key),
		Actions: []Action{{Kind: ActionCancelRollout, Release: name}},
	}
	switch {
	case s.Waiting != "":
		item.Title, item.Detail = fmt.Sprintf("the rollout of %s is waiting in %s", name, a.key.Environment), s.Waiting
		item.Remedy = "it continues once the cause is removed; hosts and quotas need a cluster administrator"
	case d.Phase == service.PhaseCanary:
		item.Title, item.Detail = fmt.Sprintf("%s runs as a canary in %s", name, a.key.Environment), d.Canary.Reason
		item.Remedy = fmt.Sprintf("the rollout continues once the canary has been healthy for %s", d.Config.Update.CanaryWait)
	default:
		return nil
	}
	return []Attention{item}
}

// Secret is a secret or registry credential that a release names.
type Secret struct {
	Name     string
	Registry bool
	// Found is what a deployment would use now, or nil.
	Found *ci.Secret
}

// SecretsOf returns the secrets that a release names at a key. A secret of the environment hides the tenant's.
func SecretsOf(v *state.View, k service.Key, r *service.Release) (list []Secret) {
	find := func(kind ci.SecretKind, name string) *ci.Secret {
		return v.Secret(ci.SecretID{Tenant: r.Tenant, Kind: kind, Name: name})
	}
	config := r.File.For(k.Environment).Config
	for _, name := range config.SecretNames() {
		secret := Secret{Name: name}
		for _, kind := range state.SecretKinds(v, r, k.Environment) {
			secret.Found = cmp.Or(secret.Found, find(kind, name))
		}
		list = append(list, secret)
	}
	for _, name := range config.Registry {
		list = append(list, Secret{Name: name, Registry: true, Found: find(ci.SecretRegistry, name)})
	}
	return list
}

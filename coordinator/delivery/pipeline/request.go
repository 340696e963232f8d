package pipeline

import (
	"context"
	"crypto/rand"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// Request asks for a promotion. The caller has checked that Actor may operate the service's tenant.
type Request struct {
	Key service.Key
	Via promotion.Via
	// Release names a stored release by its ID or name. NewRelease is stored first instead.
	// Without either, the request is for the newest release that is ready for the environment.
	Release    string
	NewRelease *service.Release
	// Restores is the deployment that a rollback restores; 0 is the last good one.
	Restores int
	// Secrets selects the secret versions of a rollback.
	Secrets Secrets
	Actor   ci.Actor
	// User is the signed-in user, or the owner of the API token.
	User string
	// BreakGlass needs a signed-in user.
	BreakGlass     bool
	Note           string
	IdempotencyKey string
	// WaiveUnreadable needs a Note. The caller has checked that Actor is an admin of the tenant.
	WaiveUnreadable bool

	step promotion.StepRef
}

// Plan is what a request would do.
type Plan struct {
	Evaluation
	Release *service.Release
	// Open is the pending or active promotion that the request would join, or nil.
	Open *promotion.Promotion
	// Deployed is set if the environment already runs the release.
	Deployed bool

	request promotion.Request
	// takesOver is canTakeOver for Open.
	takesOver bool
}

// joins reports whether the open promotion serves the request as it is. Otherwise the request takes it over, if there is one.
func (p *Plan) joins() bool {
	return p.Open != nil && (p.Open.State.Active() || !p.takesOver || p.request.Automatic)
}

// canTakeOver reports whether a user's request can become a pending promotion's own. A deploy step that waits
// for a user's decision then gets the result, and its run continues.
func canTakeOver(v *state.View, p *promotion.Promotion) bool {
	verdict := p.Decision.Verdict
	awaitsUser := closes(verdict, policy.GateHistory) || closes(verdict, policy.GateData) || closes(verdict, policy.GateRename)
	isDeployStep := p.Via == promotion.ViaStep && p.Automatic && jobWorkflow(v.Release(p.Release)) == ""
	return p.State.Pending() && (p.Via == promotion.ViaPipeline || (isDeployStep && awaitsUser))
}

// Plan evaluates a request without changing anything.
func (s *Service) Plan(ctx context.Context, req Request) (*Plan, error) {
	d := s.decider(ctx, req.Key)
	plan, err := d.resolve(req)
	if err != nil {
		return nil, err
	}
	p := &promotion.Promotion{Request: plan.request, By: req.Actor}
	switch open := plan.Open; {
	case open == nil:
	case open.State.Active():
		plan.Decision = open.Decision
		return plan, nil
	case open.Automatic:
		p.Approvals = open.Approvals
	default:
		p = open
	}
	plan.Evaluation, err = d.evaluate(p)
	if open := plan.Open; err == nil && open != nil && open.Automatic && !req.BreakGlass && !req.WaiveUnreadable && d.changesNoOrder(plan, open) {
		// Taking over would only disqualify the caller as an approver, unless it opens a gate.
		if same, err := d.evaluate(open); err == nil && len(same.Verdict.Unmet()) <= len(plan.Verdict.Unmet()) {
			// A token also stands for the user that it is named after.
			losesApproval := closes(plan.Verdict, policy.GateApprovals) && !closes(same.Verdict, policy.GateApprovals)
			if losesApproval || same.HasApproved(req.User) {
				same.askAnotherMember(req.Key.Environment)
			}
			plan.Evaluation, plan.request = same, open.Request
		}
	}
	return plan, err
}

// changesNoOrder reports whether an automatic promotion that stays automatic would ship as the planned request would.
// That is so if it is the key's latest decision, is for the newest release, and follows no rollout or request that may set a hold.
func (d decider) changesNoOrder(plan *Plan, p *promotion.Promotion) bool {
	return !plan.request.Older && !slices.ContainsFunc(d.v.Promotions(d.key), func(other *promotion.Promotion) bool {
		decided := !other.State.Final() || other.Deployment != 0
		mayHold := other.State.Active() || (other.State.Pending() && !other.Automatic)
		return mayHold || (other.Seq > p.Seq && decided)
	})
}

// Evaluate returns the current result of a pending promotion's gates.
func (s *Service) Evaluate(ctx context.Context, p *promotion.Promotion) (Evaluation, error) {
	return s.decider(ctx, p.Key).evaluate(p)
}

// resolve selects the release of a request, and finds the open promotion that it repeats.
func (d decider) resolve(req Request) (*Plan, error) {
	v, k := d.v, req.Key
	if err := service.CheckName("environment", k.Environment); err != nil {
		return nil, err
	}
	if req.BreakGlass && strings.TrimSpace(req.Note) == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "reason", "break-glass needs a reason")
	}
	if req.WaiveUnreadable && strings.TrimSpace(req.Note) == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "reason", "waiving unreadable gates needs a reason")
	}
	plan := &Plan{request: promotion.Request{
		Key: k, Via: req.Via, Automatic: !req.Actor.Person(), Requester: req.User, BreakGlass: req.BreakGlass, Note: req.Note, Step: req.step,
		WaiveUnreadable: req.WaiveUnreadable,
	}}
	newest := Newest(v, k)
	switch {
	case req.Via == promotion.ViaRollback:
		target, err := d.rollbackTarget(req.Restores, req.Secrets)
		if err != nil {
			return nil, err
		}
		plan.Release, plan.request.Restores = v.Release(target.Release), target.Number
		plan.request.CurrentSecrets = req.Secrets != SecretsPrevious
	case req.Release != "":
		if plan.Release = v.FindRelease(k.Service, req.Release); plan.Release == nil {
			return nil, ci.FieldErrorf(ci.NotFound, "release", "service %s has no release %q; `slipway release ls` lists them", k.Service, ci.Cut(req.Release, 80))
		}
		older := newest != nil && (plan.Release.Number < newest.Number || yields(v, plan.Release, newest.Number))
		// The run of a step is often retried while a later run is on its way, so there only a removal means going back.
		goesBack := older && (req.Via != promotion.ViaStep || d.changes(spanOf(v, k, plan.Release.ID)).removes())
		plan.request.Older = goesBack && !plan.request.Automatic
		plan.request.Leaves = d.confirmedLoss(req, plan.Release)
	case newest == nil:
		return nil, ci.FieldErrorf(ci.NotFound, "release", "service %s has no release yet; push to its default branch, or use `slipway deploy`", k.Service)
	default:
		err := checkDefault(v, req, newest)
		if err != nil {
			return nil, err
		}
		plan.Release = newest
	}
	plan.request.Release, plan.Deployed = plan.Release.ID, serving(v, k) == plan.Release
	if req.Via == promotion.ViaStep || req.Via == promotion.ViaSandbox {
		return plan, nil
	}
	for _, p := range v.Promotions(k) {
		if d.repeats(plan, p) {
			plan.Open = p
		}
	}
	plan.takesOver = plan.Open != nil && canTakeOver(v, plan.Open)
	if plan.takesOver && plan.Open.Via == promotion.ViaStep {
		plan.request.Via = promotion.ViaStep
		plan.request.Step = plan.Open.Step
	}
	return plan, nil
}

// repeats reports whether an existing promotion serves the request of a plan, so that no new one is needed.
func (d decider) repeats(plan *Plan, p *promotion.Promotion) bool {
	req := plan.request
	sameTarget := p.Release == req.Release && p.Restores == req.Restores && p.CurrentSecrets == req.CurrentSecrets
	switch {
	case !sameTarget, p.State.Final(), p.State == promotion.RollingBack:
		return false
	case p.State.Active(), canTakeOver(d.v, p):
		return true
	}

	// No other pending promotion can be taken over, so it cannot serve a user who needs a different result from it.
	active := d.v.ActivePromotion(req.Key)
	var (
		aboutToBeSuperseded = active != nil && p.Seq < active.Seq && p.Release != active.Release
		byUser              = !req.Automatic
		needsUsersOrder     = byUser && p.Automatic && !d.changesNoOrder(plan, p)
		heldByHistory       = byUser && closes(p.Decision.Verdict, policy.GateHistory)
		lacksConfirmation   = len(req.Leaves) > 0 && !slices.Equal(req.Leaves, p.Leaves)
		lacksWaiver         = req.WaiveUnreadable && !p.WaiveUnreadable
		hasOwnBreakGlass    = p.BreakGlass && p.Requester == req.Requester
		lacksBreakGlass     = req.BreakGlass && !hasOwnBreakGlass
	)
	switch {
	case aboutToBeSuperseded, needsUsersOrder, heldByHistory, lacksConfirmation, lacksWaiver, lacksBreakGlass:
		return false
	}
	return true
}

// rollbackTarget returns the deployment that a requested rollback restores.
func (d decider) rollbackTarget(number int, secrets Secrets) (*service.Deployment, error) {
	v, k := d.v, d.key
	if v.Service(k) == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "service", "service %s is not deployed in environment %s", k.Service, k.Environment)
	}
	if p := v.ActivePromotion(k); p != nil && rollsBack(p) {
		return nil, ci.Errorf(ci.Conflict, "%s is already rolling back; see `slipway promotion show %s`", k, p.ID)
	}
	target := v.Deployment(k, number)
	if number == 0 {
		target = pickRollback(v, k, false, secrets)
	}
	switch {
	case target != nil && target.Phase == service.PhaseSucceeded:
		return target, nil
	case number == 0 && pickRollback(v, k, false, SecretsPrevious) != nil:
		return nil, ci.FieldErrorf(ci.NotFound, "deployment",
			"cannot roll back %s: its earlier good deployments differ only in their secrets; to restore those, pass --secrets previous", k)
	case number == 0:
		return nil, ci.FieldErrorf(ci.NotFound, "deployment",
			"cannot roll back %s: it has no earlier good deployment with another release or configuration, "+
				"or that release was deleted or has a blocked image; see `slipway service history`", k)
	}
	return nil, ci.FieldErrorf(ci.NotFound, "deployment", "cannot roll back %s: it has no successful deployment %d; see `slipway service history`", k, number)
}

// repeats reports whether a request can be the one that stored p. A promotion outlives the record of its request's key.
func repeats(v *state.View, req Request, p *promotion.Promotion) bool {
	named := v.FindRelease(req.Key.Service, req.Release)
	otherRelease := req.Release != "" && named != nil && named.ID != p.Release
	return p.Via == req.Via && !otherRelease
}

// Request stores a promotion and starts it if it can start now. A request that the gates
// refuse is stored too, and returned with the state promotion.Refused.
func (s *Service) Request(ctx context.Context, req Request) (*promotion.Promotion, error) {
	id := promotion.NewID("request", req.Key.String(), req.Actor.String(), req.IdempotencyKey)
	switch {
	case req.Via == promotion.ViaStep:
		id = req.step.ID()
	case req.IdempotencyKey == "":
		id = promotion.NewID(rand.Text())
	}
	if p := s.cfg.Store.View().Promotion(id); p != nil {
		if req.IdempotencyKey != "" && !repeats(s.cfg.Store.View(), req, p) {
			return nil, state.KeyReused(req.IdempotencyKey)
		}
		return p, nil
	}
	if r := req.NewRelease; r != nil {
		if req.Release = r.ID; s.cfg.Store.View().Release(r.ID) == nil {
			if err := s.create(ctx, req.Actor, *r); err != nil {
				return nil, err
			}
		}
	}
	if err := s.discoverRules(ctx, req.Key); err != nil {
		return nil, err
	}
	var err error
	for range 3 { // the pipeline's promotion may change while it is taken over
		var stored string
		if stored, err = s.store(ctx, id, req); err == nil {
			return s.startNow(ctx, req.Key, stored)
		}
		if ci.KindOf(err) != ci.Conflict {
			break
		}
	}
	return nil, err
}

// store returns the ID of the promotion that serves a request.
func (s *Service) store(ctx context.Context, id string, req Request) (string, error) {
	plan, err := s.Plan(ctx, req)
	if err != nil {
		return "", err
	}
	op := &state.RequestPromotion{Request: plan.request, Decision: plan.Decision, Refuse: !plan.waits(), Own: true, KeepWaiting: true}
	switch open := plan.Open; {
	case op.Refuse && open != nil:
		op.Request = promotion.Request{Key: req.Key, Via: req.Via, Release: plan.Release.ID, Restores: open.Restores, Requester: req.User, BreakGlass: req.BreakGlass, Note: req.Note}
	case open == nil:
	case plan.joins() && plan.request.Automatic:
		return open.ID, nil
	case plan.joins():
		id, op = open.ID, &state.RequestPromotion{Request: plan.request, Repeat: true}
	default:
		id, op.TakeOver = open.ID, open.Version
	}
	op.Request.ID = id
	return id, s.propose(ctx, req.Actor, op)
}

// startNow saves the caller a round trip. If it fails, the leader's loop starts the promotion.
func (s *Service) startNow(ctx context.Context, k service.Key, id string) (*promotion.Promotion, error) {
	if p := s.cfg.Store.View().Promotion(id); p != nil && p.State == promotion.Queued {
		if _, err := s.advance(ctx, k); err != nil {
			s.cfg.Log.DebugContext(ctx, "the promotion did not start with its request", "promotion", id, "error", err)
		}
	}
	if p := s.cfg.Store.View().Promotion(id); p != nil {
		return p, nil
	}
	return nil, ci.Errorf(ci.NotFound, "promotion %s has already been pruned", id)
}

// discoverRules looks for a service's file on the default branches of its tenant's links, if no
// protected run has supplied it yet. A repository that cannot be read may require approvals, so it refuses
// the service's first deployment to a production environment.
func (s *Service) discoverRules(ctx context.Context, k service.Key) (unread error) {
	v, name := s.cfg.Store.View(), k.Service
	tenant := v.ServiceOwner(name)
	if tenant == "" || v.Pipeline(name).Rules != nil {
		return nil
	}
	reading, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	env := v.Environment(k.Environment)
	entersProduction := env != nil && env.Tier == service.TierProduction && serving(v, k) == nil
	for _, repo := range v.ReposOf(tenant) {
		head := v.Head(repo.ID, forge.BranchPrefix+repo.DefaultBranch)
		if !head.Open() || v.CheckSource(name, repo.ID) != nil {
			continue
		}
		src := ci.Source{Repo: repo.URL, SHA: head.Commit, Ref: head.Ref, Branch: repo.DefaultBranch}
		f, err := s.readFile(reading, tenant, repo.ID, src, spec.ServicePath)
		if err != nil && ci.KindOf(err) != ci.Invalid && entersProduction {
			unread = ci.FieldErrorf(ci.Conflict, "gates", "cannot check whether %s has approval rules for service %s: %s; "+
				"a tenant admin can restore Slipway's access to the repository, or unlink it", repo, name, unreadable(err))
		}
		if f != nil && f.Service == name {
			return s.propose(ctx, ci.System, &state.RecordBuild{Tenant: tenant, Rules: &promotion.Rules{File: *f, Repo: repo.ID, Source: src, DefaultBranch: true}})
		}
	}
	return unread
}

// Decide approves or rejects a promotion for a signed-in user who may operate its tenant.
// If seen is set, an approval needs it to be the current Decision.Reviewed, and then confirms the removed commits.
func (s *Service) Decide(ctx context.Context, p *promotion.Promotion, user string, reject bool, seen, note string) error {
	op := &state.DecidePromotion{ID: p.ID, User: user, Reject: reject, Note: note}
	if p.State.Pending() {
		e, err := s.Evaluate(ctx, p)
		if err == nil {
			err = e.CheckApprover(s.cfg.Store.View(), user, s.cfg.Now())
		}
		if err == nil && !reject && e.Resolve != nil {
			e, err = s.evaluateResolved(ctx, p)
		}
		if err != nil {
			return err
		}
		if !reject {
			op.Resumes = e.hold()
		}
		op.Revision = e.Revision
		if seen != "" && seen != e.Reviewed() {
			return ci.FieldErrorf(ci.Conflict, "revision",
				"the image, the configuration, a secret, a policy or the list of removed commits has changed since you saw promotion %s; review it again", p.ID)
		}
		if seen != "" {
			op.Confirms = e.Changes.Removal()
		}
	}
	if err := s.propose(ctx, ci.Actor{Kind: ci.ActorUser, Name: user}, op); err != nil {
		return err
	}
	if _, err := s.advance(ctx, p.Key); err != nil {
		s.cfg.Log.DebugContext(ctx, "the promotion did not advance with its approval", "promotion", p.ID, "error", err)
	}
	return nil
}

package api

import (
	"context"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/preview"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// maxPlannedChanges bounds the changes of one request, including the assumed ones.
const maxPlannedChanges = 5000

// planService serves PlanService.
type planService struct{ a *API }

// PlanChanges runs the handlers of the requests on a copy of the state, with the rights of a cluster administrator.
// The caller needs only to read, so nothing that a plan does may leave the copy, or return what a viewer cannot list.
func (s planService) PlanChanges(ctx context.Context, req *pb.PlanChangesRequest) (*pb.PlanChangesResponse, error) {
	who := s.a.cfg.Caller(ctx)
	if who.roleIn("") == "" {
		return nil, ci.Errorf(ci.Forbidden, "a plan needs a role in all tenants; create a token with `slipway token create --role viewer --all-tenants`")
	}
	if len(req.GetChanges())+len(req.GetAssumed()) > maxPlannedChanges {
		return nil, ci.FieldErrorf(ci.Invalid, "changes", "a request has at most %d changes", maxPlannedChanges)
	}
	p := s.a.newPlanner(who)
	for _, change := range req.GetAssumed() {
		_ = p.try(ctx, change) // it has a plan of its own, and may have been applied since
	}
	p.trial.Settle()
	p.result = planResult{}
	for _, change := range req.GetChanges() {
		err := p.try(ctx, change)
		if err != nil {
			return nil, err
		}
	}
	effects, dropped := p.trial.Plan(ctx)
	effects = slices.DeleteFunc(effects, func(effect state.Dependent) bool {
		return slices.ContainsFunc(p.result.dependents, func(d state.Dependent) bool { return d.Kind == effect.Kind && d.Name == effect.Name })
	})
	effects = append(effects, p.result.dependents...)
	if who.roleIn("") != ci.RoleAdmin {
		effects = slices.DeleteFunc(effects, func(d state.Dependent) bool { return d.Kind == "token" || d.Kind == "invitation" })
	}
	state.SortDependents(effects)
	return &pb.PlanChangesResponse{
		Effects:       renderDependents(effects),
		DroppedGates:  renderDependents(dropped),
		Prerequisites: renderDependents(p.result.prerequisites),
		Policies:      p.result.policies,
	}, nil
}

// planner tries the changes of one request.
type planner struct {
	// live is the API of the cluster. The planner only validates with it.
	live *API
	// copy is the API whose handlers change trial.
	copy   *API
	trial  *preview.Copy
	result planResult
}

// planResult is what a plan reports besides the differences between the two states.
type planResult struct {
	dependents    []state.Dependent
	prerequisites []state.Dependent
	policies      []*pb.Policy
}

func (a *API) newPlanner(who Caller) *planner {
	if who.roleIn("") != ci.RoleAdmin {
		who = Caller{Actor: who.Actor, Role: ci.RoleAdmin}
	}
	p := &planner{live: a, trial: a.copyState()}
	p.copy = a.onCopy(p.trial)
	cfg := &p.copy.cfg
	cfg.Caller = func(context.Context) Caller { return who }
	cfg.ImplicitEnvironment = a.cfg.ImplicitEnvironment
	cfg.Images = a.cfg.Images // only for the default quota
	cfg.Joins = a.cfg.Joins   // only the copy knows the token, so it admits no node
	cfg.Vault = draftingVault{live: a.cfg.Vault, trial: p.trial}
	cfg.Scaling = offlineScaling{a.cfg.Scaling}
	cfg.AWSAccounts = offlineAccounts{a.cfg.AWSAccounts}
	return p
}

// try applies a change to the copy, or returns the error with which the cluster would refuse it.
func (p *planner) try(ctx context.Context, change *pb.PlannedChange) error {
	err := ctx.Err()
	if err != nil {
		return err
	}
	handle := p.handlerOf(change)
	if handle == nil {
		return ci.FieldErrorf(ci.Invalid, "changes", "the request has a change that this coordinator cannot plan; set one, such as create_tenant")
	}
	return handle(ctx)
}

// handlerOf returns a call of a change's handler, or nil for an unknown change.
func (p *planner) handlerOf(change *pb.PlannedChange) func(context.Context) error {
	a := p.copy
	switch c := change.GetChange().(type) {
	case *pb.PlannedChange_CreateTenant:
		return bindRequest(a.CreateTenant, c.CreateTenant)
	case *pb.PlannedChange_SetGrant:
		return bindRequest(grantService{a}.SetGrant, c.SetGrant)
	case *pb.PlannedChange_SetQuota:
		return bindRequest(tenantService{a}.SetQuota, c.SetQuota)
	case *pb.PlannedChange_SetImageQuota:
		return bindRequest(imageService{a}.SetImageQuota, c.SetImageQuota)
	case *pb.PlannedChange_SetBackupQuota:
		return bindRequest(backupService{a}.SetBackupQuota, c.SetBackupQuota)
	case *pb.PlannedChange_DeleteTenant:
		return func(ctx context.Context) error { return p.deleteTenant(ctx, c.DeleteTenant) }
	case *pb.PlannedChange_SetRoleBinding:
		return bindRequest(memberService{a}.SetRoleBinding, c.SetRoleBinding)
	case *pb.PlannedChange_RemoveRoleBinding:
		return bindRequest(memberService{a}.RemoveRoleBinding, c.RemoveRoleBinding)
	case *pb.PlannedChange_CreatePool:
		return bindRequest(a.CreatePool, c.CreatePool)
	case *pb.PlannedChange_RemovePool:
		return func(ctx context.Context) error { return p.removePool(ctx, c.RemovePool) }
	case *pb.PlannedChange_ScalePool:
		return bindRequest(fleetService{a}.ScalePool, c.ScalePool)
	case *pb.PlannedChange_UnscalePool:
		return bindRequest(fleetService{a}.UnscalePool, c.UnscalePool)
	case *pb.PlannedChange_LinkRepo:
		return func(ctx context.Context) error { return p.linkRepo(ctx, c.LinkRepo) }
	case *pb.PlannedChange_UnlinkRepo:
		return bindRequest(repoService{a}.unlink, c.UnlinkRepo)
	case *pb.PlannedChange_CreateEnvironment:
		return bindRequest(environmentService{a}.CreateEnvironment, c.CreateEnvironment)
	case *pb.PlannedChange_UpdateEnvironment:
		return bindRequest(environmentService{a}.UpdateEnvironment, c.UpdateEnvironment)
	case *pb.PlannedChange_RemoveEnvironment:
		return bindRequest(environmentService{a}.RemoveEnvironment, c.RemoveEnvironment)
	case *pb.PlannedChange_ApplyPolicy:
		return func(ctx context.Context) error { return p.applyPolicy(ctx, c.ApplyPolicy) }
	case *pb.PlannedChange_RemovePolicy:
		return func(ctx context.Context) error { return p.removePolicy(ctx, c.RemovePolicy) }
	case *pb.PlannedChange_SetVariable:
		return bindRequest(variableService{a}.SetVariable, c.SetVariable)
	case *pb.PlannedChange_RemoveVariable:
		return bindRequest(variableService{a}.RemoveVariable, c.RemoveVariable)
	case *pb.PlannedChange_SetSecret:
		return bindRequest(secretService{a}.SetSecret, c.SetSecret)
	case *pb.PlannedChange_RemoveSecret:
		return bindRequest(secretService{a}.RemoveSecret, c.RemoveSecret)
	case *pb.PlannedChange_SetActionsSettings:
		return func(ctx context.Context) error { return p.setActionsSettings(ctx, c.SetActionsSettings) }
	case *pb.PlannedChange_ServeLabel:
		return func(ctx context.Context) error { return p.serveLabel(ctx, c.ServeLabel) }
	case *pb.PlannedChange_UnserveLabel:
		return bindRequest(actionsService{a}.unserve, c.UnserveLabel)
	case *pb.PlannedChange_CreateJoinToken:
		return bindRequest(a.CreateJoinToken, c.CreateJoinToken)
	}
	return nil
}

func (p *planner) vacate(ctx context.Context, pool string) error {
	removed, err := p.trial.Vacate(ctx, pool)
	p.result.prerequisites = append(p.result.prerequisites, removed...)
	return err
}

func (p *planner) removePool(ctx context.Context, req *pb.RemovePoolRequest) error {
	err := p.vacate(ctx, req.GetName())
	if err != nil {
		return err
	}
	_, err = p.copy.RemovePool(ctx, req)
	return err
}

// deleteTenant reports blockers as effects, which name a remedy for each.
func (p *planner) deleteTenant(ctx context.Context, req *pb.DeleteTenantRequest) error {
	tenant, err := p.copy.tenant(ctx, req.GetTenant())
	if err != nil {
		return err
	}
	for _, pool := range p.trial.View().Pools() {
		if pool.Tenant != tenant.ID {
			continue
		}
		err = p.vacate(ctx, pool.Name)
		if err != nil {
			return err
		}
	}
	dependents := state.TenantDependents(p.trial.View(), tenant.ID, time.Now())
	p.result.dependents = append(p.result.dependents, dependents...)
	if slices.ContainsFunc(dependents, func(d state.Dependent) bool { return d.Effect == state.EffectBlocks }) {
		return nil
	}
	_, _, err = removalService{p.copy}.deleteTenant(ctx, req)
	return err
}

func (p *planner) linkRepo(ctx context.Context, req *pb.LinkRepoRequest) error {
	link, err := repoService{p.copy}.linkRequest(ctx, req)
	if err != nil {
		return err
	}
	draft, err := p.live.cfg.Links.Draft(ctx, p.trial.View(), link)
	if err != nil {
		return err
	}
	return p.copy.propose(ctx, "", &state.LinkRepo{Repo: *draft})
}

func (p *planner) setActionsSettings(ctx context.Context, req *pb.SetActionsSettingsRequest) error {
	if req.GetToken() != "" || req.GetPublicToken() != "" {
		return ci.Errorf(ci.Unsupported, "a plan cannot include tokens")
	}
	_, err := actionsService{p.copy}.SetActionsSettings(ctx, req)
	return err
}

func (p *planner) applyPolicy(ctx context.Context, req *pb.ApplyPolicyRequest) error {
	parsed, _, err := policyService{p.copy}.parse(ctx, req)
	if err != nil {
		return err
	}
	err = p.copy.propose(ctx, "", &state.ApplyPolicy{Policy: *parsed, Text: req.GetText()})
	if err != nil {
		return err
	}
	p.result.policies = append(p.result.policies, renderPolicy(p.trial.View().Policy(parsed.Tenant, parsed.Name)))
	return nil
}

// removePolicy accepts a missing policy, because an assumed change may have deleted its tenant.
func (p *planner) removePolicy(ctx context.Context, req *pb.RemovePolicyRequest) error {
	_, err := policyService{p.copy}.RemovePolicy(ctx, req)
	if err != nil && ci.KindOf(err) == ci.NotFound {
		return nil
	}
	return err
}

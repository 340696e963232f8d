package api

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// The functions in this file say why a call would be refused, or return "". Each asks the
// check that guards the call, so that clients can disable an action without knowing the rule.

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

func (a *API) needsRole(ctx context.Context, tenant ci.TenantID, need ci.Role) string {
	if a.cfg.Caller(ctx).roleIn(tenant).Covers(need) {
		return ""
	}
	return fmt.Sprintf("this needs the role %s in tenant %s", need, tenant)
}

// cannotOperate is needsRole for the members of a service's tenant.
func (a *API) cannotOperate(ctx context.Context, k service.Key) string {
	return a.needsRole(ctx, a.cfg.Store.View().ServiceOwner(k.Service), ci.RoleMember)
}

// requestRefusal stands for Promote and Rollback.
func (a *API) requestRefusal(ctx context.Context, req pipeline.Request) string {
	req, err := a.asCaller(ctx, req)
	if refusal := cmp.Or(a.cannotOperate(ctx, req.Key), errorText(err)); refusal != "" {
		return refusal
	}
	plan, err := a.cfg.Pipelines.Plan(ctx, req)
	if err != nil {
		return err.Error()
	}
	return plan.Refusal()
}

func (a *API) canBreakGlass(ctx context.Context, req pipeline.Request) bool {
	req.BreakGlass = true
	req, err := a.asCaller(ctx, req)
	return err == nil && a.cannotOperate(ctx, req.Key) == "" && a.cfg.Pipelines.CanBreakGlass(ctx, req)
}

// rollbackRefusal stands for a rollback to the last good deployment, if necessary with break-glass.
func (a *API) rollbackRefusal(ctx context.Context, k service.Key) string {
	req := pipeline.Request{Key: k, Via: promotion.ViaRollback}
	if refusal := a.requestRefusal(ctx, req); refusal != "" && !a.canBreakGlass(ctx, req) {
		return refusal
	}
	return ""
}

func (a *API) cannotReject(ctx context.Context, p *promotion.Promotion) string {
	user, err := a.signedIn(ctx, "reject")
	if refusal := cmp.Or(errorText(err), a.needsRole(ctx, p.Tenant, ci.RoleMember)); refusal != "" {
		return refusal
	}
	e, err := a.cfg.Pipelines.Evaluate(ctx, p)
	if err == nil {
		err = e.CheckApprover(a.cfg.Store.View(), user, time.Now())
	}
	return errorText(err)
}

func (a *API) cannotCancel(ctx context.Context, v *state.View, p *promotion.Promotion) string {
	return cmp.Or(a.needsRole(ctx, p.Tenant, ci.RoleMember), errorText(pipeline.CheckCancel(v, p, a.cfg.Caller(ctx).roleIn(p.Tenant))))
}

func (a *API) cannotReview(ctx context.Context, p *promotion.Promotion) string {
	user, err := a.signedIn(ctx, "review")
	return cmp.Or(errorText(err), a.needsRole(ctx, p.Tenant, ci.RoleAdmin), errorText(state.CheckReview(p, user)))
}

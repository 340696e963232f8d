package api

import (
	"cmp"
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	overviewBuilds = 5
	// buildDepth is how many of a tenant's runs are searched for a service's builds.
	buildDepth = 2000
)

// overviewService serves OverviewService.
type overviewService struct{ a *API }

// GetServiceOverview returns a service's builds, and its secrets, peers and permitted operations in each environment.
func (s overviewService) GetServiceOverview(
	ctx context.Context, req *pb.GetServiceOverviewRequest,
) (*pb.GetServiceOverviewResponse, error) {
	v := s.a.cfg.Store.View()
	name, tenant, err := s.a.findServiceName(ctx, v, req.GetTenant(), req.GetService())
	if err != nil {
		return nil, err
	}
	res, who := &pb.GetServiceOverviewResponse{Builds: s.builds(v, tenant, name)}, s.a.cfg.Caller(ctx)
	for _, environment := range stageOrder(v, name) {
		k := service.Key{Environment: environment, Service: name}
		m := &pb.EnvironmentOverview{Environment: environment, Secrets: renderServiceSecrets(v, k)}
		if svc := v.Service(k); svc != nil {
			m.Calls = renderCalls(v, who, svc)
			m.Callers = renderCallers(v, who, svc)
			m.RollbackRefusal = s.a.rollbackRefusal(ctx, k)
			m.RestartRefusal = cmp.Or(s.a.cannotOperate(ctx, k), errorText(s.a.checkRestart(ctx, svc)))
			if err := v.CheckRestart(svc); err != nil && who.roleIn(tenant) != ci.RoleAdmin {
				m.RestartRefusal = cmp.Or(m.GetRestartRefusal(), err.Error())
			}
			scale := s.a.cfg.Pipelines.CheckOperation(ctx, k, policy.OperationScale, who.owner())
			m.ScaleRefusal = cmp.Or(s.a.cannotOperate(ctx, k), errorText(scale))
		}
		res.Environments = append(res.Environments, m)
	}
	return res, nil
}

// builds returns the latest protected runs of a service's release workflow.
func (s overviewService) builds(v *state.View, tenant ci.TenantID, name string) (list []*pb.ServiceBuild) {
	rules := v.Pipeline(name).Rules
	if rules == nil {
		return nil
	}
	releases, seen := v.Releases(name), 0
	v.MatchingRuns(onlyTenant(tenant), state.RunFilter{}, "", func(r *ci.Run) bool {
		if r.Trigger != nil && r.Trigger.Repo == rules.Repo && r.Trust == ci.TrustProtected && s.a.cfg.Pipelines.BuiltBy(r, &rules.File) {
			build := &pb.ServiceBuild{Run: summaryRow(r)}
			if i := slices.IndexFunc(releases, func(release *service.Release) bool { return release.Run == r.ID }); i >= 0 {
				build.Release = releases[i].Name()
			}
			for _, b := range v.Builds() {
				if b.Run == r.ID {
					build.Error = b.Error
				}
			}
			list = append(list, build)
		}
		seen++
		return len(list) < overviewBuilds && seen < buildDepth
	})
	return list
}

// renderServiceSecrets lists the secrets of the release that serves and of the latest one that may follow it.
func renderServiceSecrets(v *state.View, k service.Key) (list []*pb.ServiceSecret) {
	current := &service.Deployment{}
	if s := v.Service(k); s != nil {
		current = cmp.Or(v.Deployment(k, s.Current), current)
	}
	releases := []*service.Release{v.Release(current.Release), pipeline.Newest(v, k)}
	if promotions := v.Promotions(k); len(promotions) > 0 && promotions[len(promotions)-1].State != promotion.RolledBack {
		releases = append(releases, v.Release(promotions[len(promotions)-1].Release))
	}
	for _, r := range slices.DeleteFunc(releases, func(r *service.Release) bool { return r == nil }) {
		for _, s := range pipeline.SecretsOf(v, k, r) {
			if slices.ContainsFunc(list, func(m *pb.ServiceSecret) bool { return m.GetName() == s.Name && m.GetRegistry() == s.Registry }) {
				continue
			}
			m := &pb.ServiceSecret{Name: s.Name, Registry: s.Registry}
			if s.Found != nil {
				m.Version = int32(s.Found.Version)
				m.Scope = cmp.Or(map[ci.SecretKind]string{ci.SecretValue: "tenant", ci.SecretRegistry: "registry"}[s.Found.ID.Kind], "environment")
				if s.Found.Repo != "" {
					m.Scope = "repository"
				}
				if i := slices.IndexFunc(current.Secrets, func(p service.PinnedSecret) bool { return p.ID == s.Found.ID }); i >= 0 {
					m.DeployedVersion = int32(current.Secrets[i].Version)
				}
			}
			list = append(list, m)
		}
	}
	slices.SortStableFunc(list, func(a, b *pb.ServiceSecret) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return list
}

// PlanRollback evaluates a rollback without requesting it.
func (s overviewService) PlanRollback(ctx context.Context, req *pb.PlanRollbackRequest) (*pb.PlanRollbackResponse, error) {
	v := s.a.cfg.Store.View()
	svc, err := s.a.findService(ctx, v, req)
	if err != nil {
		return nil, err
	}
	secrets, err := pipeline.ParseSecrets(req.GetSecrets())
	if err != nil {
		return nil, err
	}
	request, err := s.a.asCaller(ctx, pipeline.Request{
		Key: svc.Key, Via: promotion.ViaRollback, Restores: int(req.GetTo()), Secrets: secrets, BreakGlass: req.GetBreakGlass(), Note: req.GetReason(),
	})
	if err != nil {
		return nil, err
	}
	res := &pb.PlanRollbackResponse{Refusal: s.a.requestRefusal(ctx, request), CanBreakGlass: s.a.canBreakGlass(ctx, request)}
	if d := pipeline.RollbackTarget(v, svc.Key, secrets); d != nil {
		res.Recommended = int32(d.Number)
	}
	for _, o := range pipeline.RollbackOptions(v, svc.Key, request.Restores) {
		res.Options = append(res.Options, &pb.RollbackOption{Secrets: string(o.Secrets), To: int32(o.To), Description: o.Description})
	}
	res.To = cmp.Or(req.GetTo(), res.GetRecommended())
	res.Choices = renderDeployments(v, svc.Key, slices.DeleteFunc(v.Deployments(svc.Key), func(d *service.Deployment) bool {
		return d.Phase != service.PhaseSucceeded || d.Number == cmp.Or(svc.Target, svc.Current) || v.Release(d.Release).Deleted != nil
	}))
	if plan, err := s.a.cfg.Pipelines.Plan(ctx, request); err == nil {
		res.Verdict, res.Changes = renderVerdict(plan.Verdict), withPulls(v, plan.Release, renderChanges(plan.Changes, plan.Diff(v)))
		res.Dependents = s.a.brokenBy(ctx, v, svc.Key, plan.Release.ID)
	}
	return res, nil
}

// GetRunDelivery returns the releases that a run has built, or the promotion that it belongs to.
func (s overviewService) GetRunDelivery(ctx context.Context, req *pb.GetRunDeliveryRequest) (*pb.GetRunDeliveryResponse, error) {
	v := s.a.cfg.Store.View()
	r, err := s.a.find(ctx, v, req.GetRun())
	if err != nil {
		return nil, err
	}
	res := &pb.GetRunDeliveryResponse{}
	if ref := r.Promotion(); ref != nil {
		res.RetryRefusal = s.a.retryRefusal(ctx, v, r)
		if p := v.Promotion(ref.ID); p != nil && p.Tenant == r.Tenant {
			res.Promotion = s.a.renderPromotion(ctx, p)
		}
		return res, nil
	}
	for _, name := range v.ServiceNames(r.Tenant) {
		built := slices.DeleteFunc(state.AvailableReleases(v, name), func(release *service.Release) bool {
			return release.Run != r.ID && (release.Provenance == nil || release.Provenance.Run != r.ID)
		})
		res.Releases = append(res.Releases, renderReleases(v, built...)...)
	}
	return res, nil
}

// renderReleases returns releases of one service with their results.
func renderReleases(v *state.View, releases ...*service.Release) (list []*pb.Release) {
	if len(releases) == 0 {
		return nil
	}
	results := pipeline.ResultsOf(v, releases[0].Service)
	for _, r := range releases {
		out := renderRelease(v, r)
		out.Failure = results.Failure(r.ID)
		for _, result := range results[r.ID] {
			m := &pb.ReleaseResult{Environment: result.Environment, State: string(result.State), Reason: valid(result.Reason)}
			if v.Promotion(result.Promotion) != nil {
				m.Promotion = result.Promotion
			}
			out.Results = append(out.Results, m)
		}
		list = append(list, out)
	}
	return list
}

// renderDeployments returns deployments of one key, and marks the releases that have failed there or in another environment.
func renderDeployments(v *state.View, k service.Key, deployments []*service.Deployment) (list []*pb.Deployment) {
	results, everywhere := pipeline.ResultsIn(v, k), pipeline.ResultsOf(v, k.Service)
	for _, d := range deployments {
		out := renderDeployment(v, d)
		out.ReleaseFailure = cmp.Or(results[d.Release].Failure(), everywhere.Failure(d.Release))
		list = append(list, out)
	}
	return list
}

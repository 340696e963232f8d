package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/hosting/configdiff"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const defaultMetricsDays = 30

// pipelineServices returns the services that a list request selects.
func (s promotionService) pipelineServices(ctx context.Context, v *state.View, tenant, name string) (list []string, _ error) {
	in, err := s.a.tenantScope(ctx, tenant)
	if err != nil {
		return nil, err
	}
	for _, t := range v.Tenants() {
		if in(t.ID) {
			list = append(list, state.ActiveServiceNames(v, t.ID)...)
		}
	}
	slices.Sort(list)
	return slices.DeleteFunc(list, func(n string) bool { return name != "" && n != name }), nil
}

// ListPipelines returns the delivery state of services.
func (s promotionService) ListPipelines(ctx context.Context, req *pb.ListPipelinesRequest) (*pb.ListPipelinesResponse, error) {
	res, version, err := pollView(ctx, s.a, req, func(v *state.View) (*pb.ListPipelinesResponse, error) {
		services, err := s.pipelineServices(ctx, v, req.GetTenant(), req.GetService())
		if err != nil {
			return nil, err
		}
		res := &pb.ListPipelinesResponse{}
		for _, name := range services {
			res.Pipelines = append(res.Pipelines, s.renderPipeline(ctx, v, name))
		}
		in, err := s.a.tenantScope(ctx, req.GetTenant())
		rules := v.Pipeline(req.GetService()).Rules
		for _, b := range v.Builds() {
			repo := v.Repo(b.Repo)
			if err == nil && b.Error != "" && repo != nil && in(b.Tenant) && (rules == nil || len(services) == 0 || rules.Repo == b.Repo) {
				res.Failures = append(res.Failures, &pb.ReleaseFailure{
					Tenant: string(b.Tenant), Repo: repo.String(), Run: string(b.Run), Commit: b.Commit, Error: b.Error, At: timestamppb.New(b.At),
				})
			}
		}
		return res, err
	})
	if err != nil {
		return nil, err
	}
	res.Version = version
	return res, nil
}

// stageOrder returns the environments of a service's pipeline, then the others that it has reached.
func stageOrder(v *state.View, name string) []string {
	order := pipeline.Order(v, name)
	return slices.Concat(order, slices.DeleteFunc(environmentOrder(v), func(e string) bool {
		k := service.Key{Environment: e, Service: name}
		return slices.Contains(order, e) || v.Service(k) == nil && !v.HasOpenPromotion(k)
	}))
}

func (s promotionService) renderPipeline(ctx context.Context, v *state.View, name string) *pb.Pipeline {
	stored, order, results := v.Pipeline(name), pipeline.Order(v, name), pipeline.ResultsOf(v, name)
	out := &pb.Pipeline{Service: name, Tenant: string(v.ServiceOwner(name)), Source: sourceOf(v, name)}
	for _, id := range slices.Backward(stored.Built) {
		r := v.Release(id)
		if r != nil && r.Deleted == nil {
			out.Latest = renderPipelineRelease(v, results, id)
			break
		}
	}
	for _, b := range stored.Blocks {
		out.Blocked = append(out.Blocked, renderPipelineRelease(v, results, b.Release))
	}
	for _, environment := range stageOrder(v, name) {
		k, stage := service.Key{Environment: environment, Service: name}, stored.Stages[environment]
		m := &pb.PipelineStage{Environment: environment, InPipeline: slices.Contains(order, environment), Hold: stage.Hold}
		if e := v.Environment(environment); e != nil {
			m.Tier = string(e.Tier)
		}
		if svc := v.Service(k); svc != nil && svc.Current != 0 {
			current := v.Deployment(k, svc.Current)
			m.Current = renderPipelineRelease(v, results, current.Release)
			m.Verified = stage.Proven(current.Release) && isVerified(v, current)
		}
		if next := results.Next(v, k); next != nil {
			m.Next = renderPipelineRelease(v, results, next.ID)
		}
		var last *promotion.Promotion
		for _, p := range v.Promotions(k) {
			if !p.State.Final() {
				m.Open = append(m.Open, s.a.renderPromotion(ctx, p))
			} else if last == nil || p.Finished >= last.Finished {
				last = p
			}
		}
		if last != nil {
			m.Last = s.a.renderPromotion(ctx, last)
		}
		out.Stages = append(out.Stages, m)
	}
	return out
}

func renderPipelineRelease(v *state.View, results pipeline.Results, id string) *pb.PipelineRelease {
	r := v.Release(id)
	if r == nil {
		return nil
	}
	out := &pb.PipelineRelease{Name: r.Name(), Image: cmp.Or(r.Digest, r.Image), Commit: r.Source.SHA, Run: string(r.Run), CreatedAt: timestamppb.New(r.CreatedAt)}
	out.Failure = results.Failure(id)
	out.Ref = valid(pipeline.RefOf(v, r))
	if b := v.BlockOf(r); b != nil {
		out.Blocked = b.Reason
	}
	return out
}

func (a *API) renderPromotion(ctx context.Context, p *promotion.Promotion) *pb.Promotion {
	v := a.cfg.Store.View()
	out := &pb.Promotion{
		Id: p.ID, Tenant: string(p.Tenant), Service: p.Key.Service, Environment: p.Key.Environment, Sandbox: p.Key.Sandbox,
		Release: p.ReleaseName(), Image: p.Image, Commit: p.Commit, Via: string(p.Via), Automatic: p.Automatic, RequestedBy: p.By.Name, Note: p.Note,
		State: string(p.State), Done: p.State.Final(), Message: p.Message,
		Verdict: a.renderGates(ctx, v, p.Decision.Verdict, p.Key.Service, p.Release), Revision: p.Decision.Reviewed(),
		Changes:    renderChanges(p.Decision.Changes, pipeline.Diff(v, p)),
		Deployment: int32(p.Deployment), RollbackDeployment: int32(p.RollbackDeployment),
		BuildRun: string(p.BuildRun), DeployRun: string(p.DeployRun.ID), VerifyRun: string(p.VerifyRun.ID), NeedsApproval: pipeline.NeedsApproval(p),
		CreatedAt: timestamppb.New(p.CreatedAt), StartedAt: timeIfSet(p.StartedAt), FinishedAt: timeIfSet(p.FinishedAt),
		Warnings: promotionWarnings(v, p).texts(), Dependents: a.promotionDependents(ctx, v, p), AwaitedBy: awaitedBy(v, p, a.cfg.Caller(ctx).sees),
	}
	if r := v.Release(p.Release); r != nil && r.Digest != "" {
		out.Image = r.Digest
	}
	if r := v.Release(p.Release); r != nil {
		out.Change, out.Changes = releaseChange(v, r), withPulls(v, r, out.GetChanges())
		out.PullRequests = shippedPulls(v, p, r)
		out.Ref = valid(pipeline.RefOf(v, r))
	}
	if p.Via == promotion.ViaStep {
		out.Step = string(p.Step.Run) + "/" + p.Step.Step
	}
	for _, approval := range p.Approvals {
		m := &pb.PromotionApproval{User: approval.User, Note: approval.Note, At: timestamppb.New(approval.At)}
		if p.State.Pending() {
			m.NotCounted = pipeline.NotCounted(v, p.Tenant, p.Decision.Revision, approval, time.Now())
		}
		out.Approvals = append(out.Approvals, m)
	}
	if p.BreakGlass {
		r := cmp.Or(p.Review, &promotion.Review{})
		out.BreakGlass = &pb.BreakGlassReview{DueAt: timeIfSet(r.Due), ReviewedBy: r.By, ReviewedAt: timeIfSet(r.At), Note: r.Note}
	}
	if !p.State.Final() {
		out.CannotCancel = a.cannotCancel(ctx, v, p)
	}
	if p.NeedsReview() {
		out.CannotReview = a.cannotReview(ctx, p)
	}
	if p.State == promotion.Waiting && p.Via != promotion.ViaRollback {
		out.ReleaseFailure = pipeline.ResultsOf(v, p.Key.Service).Failure(p.Release)
	}
	newer := pipeline.OvertakenBy(v, p)
	if newer != nil {
		out.OvertakenBy = newer.ReleaseName()
	}
	if out.GetNeedsApproval() {
		out.CannotApprove = a.cannotApprove(ctx, p)
		out.CanApprove = out.GetCannotApprove() == ""
	}
	return out
}

// cannotApprove says why the caller's approval would not bring a promotion closer to its start.
func (a *API) cannotApprove(ctx context.Context, p *promotion.Promotion) string {
	user, err := a.signedIn(ctx, "approve")
	if err != nil {
		return err.Error()
	}
	if !a.cfg.Caller(ctx).roleIn(p.Tenant).Covers(ci.RoleMember) {
		return "approving needs the role member in tenant " + string(p.Tenant)
	}
	e, err := a.cfg.Pipelines.Evaluate(ctx, p)
	if err == nil {
		err = cmp.Or(e.CheckApprover(a.cfg.Store.View(), user, time.Now()), e.CheckResolved())
	}
	switch {
	case err != nil:
		return err.Error()
	case e.HasApproved(user):
		return user + " has already approved it"
	}
	return ""
}

func timeIfSet(t time.Time) *timestamppb.Timestamp {
	if t.IsZero() {
		return nil
	}
	return timestamppb.New(t)
}

func renderChanges(c promotion.Changes, settings []configdiff.Change) *pb.ShippedChanges {
	settings, identifiers := configdiff.Split(settings)
	rendered := renderConfigChanges(settings)
	for _, m := range renderConfigChanges(identifiers) {
		m.Identifier = true
		rendered = append(rendered, m)
	}
	return &pb.ShippedChanges{
		FromRelease: c.From, Commits: renderCommits(c.Commits, c.CommitURL), More: c.More, Unknown: c.Unknown,
		Removed: renderCommits(c.Removed, c.CommitURL), MoreRemoved: c.MoreRemoved, Settings: rendered,
	}
}

func renderCommits(commits []promotion.Commit, url string) (out []*pb.ShippedCommit) {
	for _, commit := range commits {
		m := &pb.ShippedCommit{Sha: commit.SHA, Author: commit.Author, Subject: commit.Subject, Time: timeIfSet(commit.Time)}
		if url != "" {
			m.Url = url + commit.SHA
		}
		out = append(out, m)
	}
	return out
}

// GetDeliveryMetrics returns the DORA metrics of services.
func (s promotionService) GetDeliveryMetrics(ctx context.Context, req *pb.GetDeliveryMetricsRequest) (*pb.GetDeliveryMetricsResponse, error) {
	v := s.a.cfg.Store.View()
	services, err := s.pipelineServices(ctx, v, req.GetTenant(), req.GetService())
	if err == nil && req.GetEnvironment() != "" {
		_, err = findEnvironment(v, req.GetEnvironment())
	}
	days, periodDays := int(cmp.Or(req.GetDays(), defaultMetricsDays)), int(cmp.Or(req.GetPeriodDays(), 1))
	switch {
	case err != nil:
		return nil, err
	case days < 1 || days > promotion.MetricsDays:
		return nil, ci.FieldErrorf(ci.Invalid, "days", "days must be between 1 and %d", promotion.MetricsDays)
	case periodDays < 1:
		return nil, ci.FieldErrorf(ci.Invalid, "period_days", "a period has at least one day")
	}
	res := &pb.GetDeliveryMetricsResponse{}
	for _, name := range services {
		m := &pb.ServiceDeliveryMetrics{Service: name, Tenant: string(v.ServiceOwner(name)), Environments: []string{req.GetEnvironment()}}
		if req.GetEnvironment() == "" {
			m.Environments = pipeline.Production(v, name)
		}
		total, periods := pipeline.Metrics(v, name, m.GetEnvironments(), time.Now(), days, periodDays)
		m.Total = renderPeriod(total)
		for _, p := range periods {
			m.Periods = append(m.Periods, renderPeriod(p))
		}
		res.Services = append(res.Services, m)
	}
	return res, nil
}

func renderPeriod(p pipeline.Period) *pb.DeliveryPeriod {
	out := &pb.DeliveryPeriod{
		Start: timestamppb.New(p.Start), Days: int32(p.Days), Deployments: int32(p.Deployments), DeploymentsPerDay: float64(p.Deployments) / float64(p.Days),
		Changes: int32(p.Changes), Failures: int32(p.Failures), LeadTimeSeconds: pipeline.Median(p.LeadTimes), RecoverySeconds: pipeline.Median(p.Recoveries),
	}
	if p.Changes > 0 {
		out.ChangeFailureRate = new(float64(p.Failures) / float64(p.Changes))
	}
	return out
}

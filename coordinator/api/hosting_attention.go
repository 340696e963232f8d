package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/data/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/hosting/servicehealth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// ListAttention lists the failures and waiting states of services.
func (s overviewService) ListAttention(ctx context.Context, req *pb.ListAttentionRequest) (*pb.ListAttentionResponse, error) {
	res, version, err := pollView(ctx, s.a, req, func(v *state.View) (*pb.ListAttentionResponse, error) {
		services, err := promotionService(s).pipelineServices(ctx, v, req.GetTenant(), req.GetService())
		var inProduction, failures, waiting []*pb.Attention
		for _, name := range services {
			for _, item := range s.attend(ctx, v, name) {
				switch {
				case item.GetFailure() && item.GetProduction():
					inProduction = append(inProduction, item)
				case item.GetFailure():
					failures = append(failures, item)
				default:
					waiting = append(waiting, item)
				}
			}
		}
		dependenciesFirst(waiting)
		return &pb.ListAttentionResponse{Items: slices.Concat(inProduction, failures, waiting)}, err
	})
	if err != nil {
		return nil, err
	}
	res.Version = version
	return res, nil
}

func (s overviewService) attend(ctx context.Context, v *state.View, name string) (list []*pb.Attention) {
	results := pipeline.ResultsOf(v, name)
	for _, item := range withoutRelease(v, name) {
		list = append(list, s.renderAttention(ctx, v, service.Key{Service: name}, item))
	}
	for _, environment := range stageOrder(v, name) {
		k := service.Key{Environment: environment, Service: name}
		failures := slices.Concat(availability(v, k), missingPeers(v, k), missingDependencies(v, k), failingJobs(state.JobsOf(v).List(k)))
		failures = append(failures, missingBackups(v, k)...)
		for _, item := range append(failures, results.Attend(v, k, time.Now())...) {
			list = append(list, s.renderAttention(ctx, v, k, item))
		}
	}
	return list
}

// withoutRelease reports the passing runs of a service's repository that gave no release.
func withoutRelease(v *state.View, name string) (list []pipeline.Attention) {
	source := v.SourceOf(name)
	for _, b := range v.Builds() {
		if source != nil && b.Repo == source.Repo && b.Tenant == v.ServiceOwner(name) && b.Error != "" {
			list = append(list, pipeline.Attention{
				Kind: "no_release", Failure: true, Title: "the latest build produced no release", Detail: b.Error, Since: b.At, Run: b.Run,
				Remedy: "push a fix",
			})
		}
	}
	return list
}

// availability reports a missing environment, and a service that does not work.
func availability(v *state.View, k service.Key) []pipeline.Attention {
	if v.Environment(k.Environment) == nil {
		return []pipeline.Attention{{
			Kind: "no_environment", Title: "environment " + k.Environment + " does not exist", Detail: "the service's pipeline names it",
			Remedy: "a cluster administrator can create it",
		}}
	}
	svc := v.Service(k)
	if svc == nil {
		return nil
	}
	status := renderService(v, svc)
	verdict := status.GetVerdict()
	lacksInstances := status.GetState() == servicehealth.Down || status.GetState() == servicehealth.Degraded
	if !lacksInstances && verdict.GetState() != servicehealth.Failing {
		return nil
	}
	maintenance := servicehealth.Maintenance(v, svc)
	if maintenance != "" {
		return []pipeline.Attention{{
			Kind: "maintenance", Release: status.GetRelease(), Title: fmt.Sprintf("%s is under maintenance in %s", k.Service, k.Environment),
			Detail: maintenance, Remedy: "it starts again when that has finished",
		}}
	}
	item := pipeline.Attention{
		Kind: "unhealthy", Failure: true, Release: status.GetRelease(),
		Title:   fmt.Sprintf("%s is %s in %s with %s", k.Service, verdict.GetState(), k.Environment, status.GetRelease()),
		Detail:  cmp.Or(verdict.GetMessage(), fmt.Sprintf("%d of %d instances are healthy", status.GetHealthy(), status.GetReplicas())),
		Remedy:  "read its logs; a member can roll back if the release is at fault",
		Actions: []pipeline.Action{pipeline.RollbackAction(v, k, verdict.GetState() != servicehealth.Degraded)},
	}
	if !lacksInstances {
		item.Kind, item.Since = "failing", svc.Failing.Since
	}
	return []pipeline.Attention{item}
}

// missingPeers reports the services that the serving deployment cannot call, such as one that its team has removed.
func missingPeers(v *state.View, k service.Key) []pipeline.Attention {
	s := v.Service(k)
	if s == nil || s.Current == 0 || s.Removing {
		return nil
	}
	d := v.Deployment(k, s.Current)
	var warnings serviceWarnings
	warnings.peers(v, d)
	warnings = slices.DeleteFunc(warnings, func(w serviceWarning) bool { return w.code != "peer_unavailable" })
	if len(warnings) == 0 {
		return nil
	}
	return []pipeline.Attention{{
		Kind: "peer", Failure: true, Release: v.Release(d.Release).Name(),
		Title:  fmt.Sprintf("%s cannot call a peer in %s", k.Service, k.Environment),
		Detail: strings.Join(warnings.texts(), "; "),
		Remedy: "ask the peer's team to deploy it and allow this service, or remove it from `peers`",
	}}
}

// missingBackups reports the scheduled backups that have failed, cannot start or are overdue.
func missingBackups(v *state.View, k service.Key) (list []pipeline.Attention) {
	for _, status := range backupstatus.Of(v, k) {
		if problem := status.Problem(time.Now()); problem != "" {
			list = append(list, pipeline.Attention{
				Kind: "backup", Failure: true, Since: status.Since(), Title: fmt.Sprintf("%s lacks a backup in %s", k.Service, k.Environment),
				Detail: problem, Remedy: "remove the cause; a backup that succeeds clears it",
			})
		}
	}
	return list
}

// failingJobs reports the scheduled jobs whose latest result is a failure.
func failingJobs(jobs []*service.Job) (list []pipeline.Attention) {
	for _, job := range jobs {
		i := slices.IndexFunc(job.Runs, func(r service.JobRun) bool { return r.State == service.JobSucceeded || r.State.Failing() })
		if job.Next.IsZero() || i < 0 || !job.Runs[i].State.Failing() {
			continue
		}
		run, where := job.Runs[i], job.Key.Environment+" "+job.Name+" --service "+job.Key.Service
		list = append(list, pipeline.Attention{
			Kind: "job", Failure: true, Release: run.Release, Since: run.FinishedAt,
			Title:  fmt.Sprintf("the job %s failed in %s", job.Name, job.Key.Environment),
			Detail: run.Message,
			Remedy: "read `slipway job logs " + where + "`; a run that succeeds clears it",
		})
	}
	return list
}

func (s overviewService) renderAttention(ctx context.Context, v *state.View, k service.Key, item pipeline.Attention) *pb.Attention {
	out := &pb.Attention{
		Kind: item.Kind, Failure: item.Failure, Tenant: string(v.ServiceOwner(k.Service)), Service: k.Service, Environment: k.Environment,
		Release: item.Release, Title: item.Title, Detail: valid(item.Detail), Remedy: item.Remedy,
		Since: timeIfSet(item.Since), Until: timeIfSet(item.Until), Run: string(item.Run),
	}
	env := v.Environment(k.Environment)
	out.Production = env != nil && env.Tier == service.TierProduction
	if item.Promotion != nil {
		out.Promotion = s.a.renderPromotion(ctx, item.Promotion)
	}
	for _, action := range item.Actions {
		if action.Kind == pipeline.ActionBreakGlass && !s.a.canBreakGlass(ctx, promoteTo(k, action.Release)) {
			continue
		}
		m := &pb.AttentionAction{Kind: string(action.Kind), Release: action.Release, Secret: action.Secret, Recommended: action.Recommended}
		m.Command, m.Refusal = s.checkAction(ctx, v, k, action, out.GetPromotion())
		out.Actions = append(out.Actions, m)
	}
	out.Mine = slices.ContainsFunc(out.GetActions(), func(m *pb.AttentionAction) bool { return m.GetRecommended() && m.GetRefusal() == "" })
	return out
}

func promoteTo(k service.Key, release string) pipeline.Request {
	return pipeline.Request{Key: k, Via: promotion.ViaPromote, Release: release}
}

// checkAction returns the CLI command of an action, and why the caller cannot take it.
func (s overviewService) checkAction(
	ctx context.Context, v *state.View, k service.Key, action pipeline.Action, p *pb.Promotion,
) (command, refusal string) {
	tenant, where := v.ServiceOwner(k.Service), k.Environment+" --service "+k.Service
	member, role := s.a.needsRole(ctx, tenant, ci.RoleMember), s.a.cfg.Caller(ctx).roleIn(tenant)
	switch action.Kind {
	case pipeline.ActionApprove:
		return "slipway promotion approve " + p.GetId(), p.GetCannotApprove()
	case pipeline.ActionReject:
		return "slipway promotion reject " + p.GetId(), s.a.cannotReject(ctx, v.Promotion(p.GetId()))
	case pipeline.ActionCancel:
		return "slipway promotion cancel " + p.GetId(), p.GetCannotCancel()
	case pipeline.ActionReview:
		return "slipway promotion review " + p.GetId() + " --reason TEXT", p.GetCannotReview()
	case pipeline.ActionPromote, pipeline.ActionResume, pipeline.ActionRetry:
		return "slipway promote " + where + " --release " + action.Release, s.a.requestRefusal(ctx, promoteTo(k, action.Release))
	case pipeline.ActionRetryRun:
		command = "slipway runs retry " + cmp.Or(p.GetVerifyRun(), p.GetDeployRun())
		req, err := pipeline.RetryOf(v, v.Promotion(p.GetId()))
		if err != nil {
			return command, err.Error()
		}
		return command, s.a.requestRefusal(ctx, req)
	case pipeline.ActionBreakGlass:
		return "slipway promote " + where + " --release " + action.Release + " --break-glass --reason TEXT", ""
	case pipeline.ActionRollback:
		return "slipway rollback " + where, s.a.rollbackRefusal(ctx, k)
	case pipeline.ActionCancelRollout:
		return "slipway service cancel " + where, cmp.Or(member, errorText(pipeline.CheckCancel(v, v.ActivePromotion(k), role)))
	case pipeline.ActionUnblock:
		return "slipway release unblock " + action.Release + " --service " + k.Service,
			cmp.Or(member, errorText(v.CheckUnblock(v.FindRelease(k.Service, action.Release), role, time.Now())))
	case pipeline.ActionSetSecret:
		return "slipway secret set " + action.Secret + " --environment " + k.Environment, s.a.needsRole(ctx, tenant, ci.RoleAdmin)
	}
	return "", ""
}

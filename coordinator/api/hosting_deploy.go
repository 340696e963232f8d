package api

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// deployService serves DeployService.
type deployService struct{ a *API }

// Deploy starts a rollout of a new or an existing release.
func (s deployService) Deploy(ctx context.Context, req *pb.DeployRequest) (*pb.DeployResponse, error) {
	v := s.a.cfg.Store.View()
	release, warnings, err := s.release(ctx, v, req)
	if err != nil {
		return nil, err
	}
	if _, err := findEnvironment(v, req.GetEnvironment()); err != nil {
		return nil, err
	}
	if req.GetDryRun() {
		res := &pb.DeployResponse{Release: &pb.Release{Service: release.Service, Tenant: string(release.Tenant)}, Warnings: warnings}
		return res, cmp.Or(state.CheckClaim(v, release.Tenant, release.Service, time.Now()), state.CheckSecrets(v, release, req.GetEnvironment()))
	}
	key := service.Key{Environment: req.GetEnvironment(), Service: release.Service}
	if release.File.For(key.Environment).Config.Workflow == "" && release.Image == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "image", "name the image to deploy with --image, or an existing release with --release")
	}
	request := pipeline.Request{
		Key: key, Via: promotion.ViaDeploy, Release: release.ID, BreakGlass: req.GetBreakGlass(), Note: req.GetNote(), IdempotencyKey: req.GetIdempotencyKey(),
	}
	if req.GetRelease() == "" {
		request.NewRelease = release
	}
	p, err := s.a.requestPromotion(ctx, request)
	if err != nil {
		return nil, err
	}
	v = s.a.cfg.Store.View()
	for _, w := range *promotionWarnings(v, p) {
		warnings = append(warnings, &pb.Problem{
			File: ci.Cut(req.GetFile(), maxName), Severity: string(spec.Warning), Code: w.code, Message: w.text,
		})
	}
	res := &pb.DeployResponse{Deployment: deploymentOf(v, p), Promotion: s.a.renderPromotion(ctx, p), Warnings: warnings}
	if stored := v.Release(p.Release); stored != nil {
		res.Release = renderRelease(v, stored)
	}
	return res, nil
}

// deploymentOf returns a promotion's deployment, or nil if it has not started.
func deploymentOf(v *state.View, p *promotion.Promotion) *pb.Deployment {
	if d := v.Deployment(p.Key, p.Deployment); d != nil {
		return renderDeployment(v, d)
	}
	return nil
}

// release returns the release that a request names or describes, for a caller who may deploy it.
func (s deployService) release(ctx context.Context, v *state.View, req *pb.DeployRequest) (*service.Release, []*pb.Problem, error) {
	if req.GetRelease() != "" {
		if req.GetServiceYaml() != "" || req.GetImage() != "" || req.GetRun() != "" {
			return nil, nil, ci.FieldErrorf(ci.Invalid, "release", "a release is immutable: name a release, or a service file and an image")
		}
		r, err := s.a.findRelease(ctx, v, req.GetTenant(), req.GetService(), req.GetRelease())
		if err != nil {
			return nil, nil, err
		}
		return r, nil, state.CheckNotDeleted(r)
	}
	file, problems := spec.ParseService([]byte(req.GetServiceYaml()), spec.Options{File: ci.Cut(req.GetFile(), maxName)})
	name := req.GetTenant()
	if file != nil && name == "" { // an existing service stays with its tenant
		if owner := v.ServiceOwner(file.Service); owner != "" && s.a.cfg.Caller(ctx).knows(owner) {
			name = string(owner)
		}
	}
	tenant, err := s.a.tenant(ctx, name)
	if err != nil {
		return nil, nil, err
	}
	if file == nil {
		err := ci.FieldErrorf(ci.Invalid, "service_yaml", "cannot use this service file:\n%s", ci.Cut(problems.Errors().Error(), maxText))
		return nil, nil, wire.WithProblems(err, messages(problems))
	}
	if req.GetService() != "" && req.GetService() != file.Service {
		return nil, nil, ci.FieldErrorf(ci.Invalid, "service", "the service file describes %s, not %q", file.Service, ci.Cut(req.GetService(), maxName))
	}
	problems = append(problems, spec.CheckServiceNames([]byte(req.GetServiceYaml()), ci.Cut(req.GetFile(), maxName), selectableNames(v, tenant.ID))...)
	if err := file.LoadContents(func(source string) ([]byte, error) { return contentOf(req, source), nil }); err != nil {
		return nil, nil, err
	}
	image := req.GetImage()
	// The dev registry's address stays, because workflows pass it to the host's engine.
	if !strings.HasPrefix(image, s.a.cfg.Info.Registry+"/") {
		image = s.a.cfg.Images.Canonical(tenant.ID, image)
	}
	r, err := pipeline.NewRelease(v, tenant.ID, file, image, req.GetIdempotencyKey())
	if err == nil && req.GetRun() != "" {
		var run *ci.Run
		if run, err = s.a.find(ctx, v, req.GetRun()); err == nil {
			r, err = pipeline.BuiltIn(v, r, run)
		}
	}
	return r, messages(problems), err
}

// contentOf returns a file of a request, or nil if it has none.
func contentOf(req *pb.DeployRequest, source string) []byte {
	if data, ok := req.GetContents()[source]; ok {
		return append([]byte{}, data...)
	}
	return nil
}

// Rollback restores an earlier deployment.
func (s deployService) Rollback(ctx context.Context, req *pb.RollbackRequest) (*pb.RollbackResponse, error) {
	before := s.a.cfg.Store.View()
	svc, err := s.a.findService(ctx, before, req)
	if err != nil {
		return nil, err
	}
	request := pipeline.Request{
		Key: svc.Key, Via: promotion.ViaRollback, Restores: int(req.GetTo()), BreakGlass: req.GetBreakGlass(), Note: req.GetNote(), IdempotencyKey: req.GetIdempotencyKey(),
	}
	request.Secrets, err = pipeline.ParseSecrets(req.GetSecrets())
	if err != nil {
		return nil, err
	}
	p, err := s.a.requestPromotion(ctx, request)
	if err != nil {
		return nil, err
	}
	res := &pb.RollbackResponse{Deployment: deploymentOf(s.a.cfg.Store.View(), p), Promotion: s.a.renderPromotion(ctx, p)}
	// The rollback has not waited for the forge, and may already be complete.
	res.Promotion.Dependents = s.a.brokenBy(ctx, before, svc.Key, p.Release)
	return res, nil
}

// restart replaces a service's instances. The release stays the same, so it is no promotion.
func (a *API) restart(ctx context.Context, s *service.Service, note, idempotencyKey string) (*pb.Deployment, error) {
	op := &state.StartDeployment{ID: id.New(), Key: s.Key, Kind: service.KindRestart, Note: ci.Cut(note, service.MaxMessage)}
	if idempotencyKey != "" {
		op.ID = id.Hash("restart\x00" + idempotencyKey)[:26]
	}
	if err := a.checkRestart(ctx, s); err != nil {
		return nil, err
	}
	if err := a.claimKey(ctx, s.Tenant, keysOfRestarts); err != nil {
		return nil, err
	}
	if err := a.propose(ctx, "", op); err != nil {
		return nil, err
	}
	v := a.cfg.Store.View()
	d := v.DeploymentByID(s.Key, op.ID)
	if d == nil {
		return nil, ci.Errorf(ci.Conflict, "service %s was removed while it was being restarted", s.Key)
	}
	return renderDeployment(v, d), nil
}

// checkRestart returns why the caller cannot restart a service now, or nil.
func (a *API) checkRestart(ctx context.Context, s *service.Service) error {
	v := a.cfg.Store.View()
	if d := v.Deployment(s.Key, s.Current); d != nil && d.Config.Workflow != "" {
		return ci.Errorf(ci.Invalid, "cannot restart %s: a workflow deploys it, so it has no instances; use `slipway promote` to deploy it again", s.Key)
	}
	if p := v.ActivePromotion(s.Key.Owner()); p != nil && p.State == promotion.Verifying {
		return ci.Errorf(ci.Conflict, "cannot restart %s while promotion %s verifies it", s.Key, p.ID)
	}
	return a.cfg.Pipelines.CheckOperation(ctx, s.Key.Owner(), policy.OperationRestart, a.cfg.Caller(ctx).owner())
}

package api

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"path"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/onboarding/newservice"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// newServiceService serves NewServiceService. It deploys only through the handlers of Deploy and Promote.
type newServiceService struct{ a *API }

// serviceDraft is the plan of a commit with the user's choices.
type serviceDraft struct {
	*newservice.Plan
	link         *ci.Repo
	commit       *trigger.Commit
	environment  string
	environments []string
}

// commitReader reads a commit for one call.
type commitReader struct {
	ctx    context.Context
	commit *trigger.Commit
}

func (r commitReader) Files() ([]string, error)         { return r.commit.Files(r.ctx) }
func (r commitReader) Read(name string) ([]byte, error) { return r.commit.Read(r.ctx, name) }

func (s newServiceService) link(ctx context.Context, c *pb.NewServiceChoices) (*ci.Repo, error) {
	tenant, err := s.a.tenant(ctx, c.GetTenant())
	if err != nil {
		return nil, err
	}
	if link := s.a.cfg.Store.View().Repo(ci.RepoID(c.GetRepo())); link != nil && link.Tenant == tenant.ID {
		return link, nil
	}
	return nil, ci.FieldErrorf(ci.NotFound, "repo", "tenant %s has no link with the ID %q", tenant.ID, ci.Cut(c.GetRepo(), maxLabel))
}

// draft plans the commit of a ref. exposed lists the ports of its image, once that is built.
func (s newServiceService) draft(ctx context.Context, c *pb.NewServiceChoices, ref, exposed string) (*serviceDraft, error) {
	link, err := s.link(ctx, c)
	if err != nil {
		return nil, err
	}
	if c.GetPort() < 0 || c.GetPort() > math.MaxUint16 {
		return nil, ci.FieldErrorf(ci.Invalid, "port", "a port is between 1 and %d, not %d", math.MaxUint16, c.GetPort())
	}
	d := &serviceDraft{link: link}
	if d.commit, err = s.a.cfg.Triggers.OpenCommit(ctx, link, ref); err != nil {
		return nil, err
	}
	options := newservice.Options{Service: ci.Cut(c.GetService(), maxLabel), Port: int(c.GetPort()), Exposed: exposed}
	if d.Plan, err = newservice.New(commitReader{ctx, d.commit}, link.Name, link.Dir, options); err != nil {
		return nil, err
	}
	if d.Refusal == "" {
		if err := s.check(ctx, d, c); ci.KindOf(err) == ci.Unavailable {
			return nil, err
		} else if err != nil {
			d.Refusal = err.Error()
		}
	}
	return d, nil
}

// check selects the environment, and finds before the build what would refuse the deployment after it.
func (s newServiceService) check(ctx context.Context, d *serviceDraft, c *pb.NewServiceChoices) error {
	v := s.a.cfg.Store.View()
	d.environments = slices.DeleteFunc(environmentOrder(v), func(name string) bool { return d.Service.For(name).Sandbox != nil })
	if len(d.Service.Pipeline) > 0 {
		d.environments = d.Service.Pipeline[:1]
	}
	if len(d.environments) == 0 {
		return ci.Errorf(ci.Conflict, "there is no environment to deploy to; a cluster administrator can create one")
	}
	d.environment = cmp.Or(c.GetEnvironment(), d.environments[0])
	switch {
	case !slices.Contains(d.environments, d.environment):
		return ci.Errorf(ci.Invalid, "cannot start in environment %q; choose %s", ci.Cut(d.environment, maxLabel), names(d.environments))
	case d.Own && (c.GetPort() != 0 || cmp.Or(c.GetService(), d.Name) != d.Name):
		return ci.Errorf(ci.Invalid, "cannot choose a name or a port: %s sets them", d.Files[0].Path)
	}
	req, err := d.deployRequest(ctx)
	if err != nil {
		return err
	}
	req.DryRun = true
	if _, err := deployService(s).Deploy(ctx, req); err != nil {
		return err
	}
	if v.Service(service.Key{Environment: d.environment, Service: d.Name}) != nil {
		d.Notes = append(d.Notes, fmt.Sprintf("%s already exists in %s, and this deployment replaces it", d.Name, d.environment))
	}
	return v.CheckSource(d.Name, d.link.ID)
}

// deployRequest returns the request that `slipway up` would send, without the image.
func (d *serviceDraft) deployRequest(ctx context.Context) (*pb.DeployRequest, error) {
	err := d.Service.LoadContents(func(source string) ([]byte, error) { return d.commit.Read(ctx, path.Join(d.link.Dir, source)) })
	return &pb.DeployRequest{
		Tenant: string(d.link.Tenant), Environment: d.environment, File: d.Files[0].Path, ServiceYaml: d.Files[0].Text,
		Contents: d.Service.Contents,
	}, err
}

// PlanNewService returns the files that the service would use.
func (s newServiceService) PlanNewService(ctx context.Context, req *pb.PlanNewServiceRequest) (*pb.PlanNewServiceResponse, error) {
	d, err := s.draft(ctx, req.GetChoices(), "", "")
	if err != nil {
		return nil, err
	}
	res := &pb.PlanNewServiceResponse{
		Service: valid(d.Name), Branch: valid(d.commit.DefaultBranch()), Sha: d.commit.SHA(), Refusal: valid(ci.Cut(d.Refusal, maxText)),
		HasServiceFile: d.Own, Environment: d.environment, Environments: d.environments,
	}
	if d.Service != nil {
		res.Port, res.FollowsPushes = int32(d.Service.For(d.environment).Config.Port), d.Build == nil && len(d.Service.Pipeline) > 0
	}
	for _, note := range d.Notes {
		res.Notes = append(res.Notes, valid(note))
	}
	for _, f := range d.Files {
		res.Files = append(res.Files, &pb.PlannedFile{Path: valid(f.Path), Text: valid(f.Text), Generated: f.Generated})
	}
	return res, nil
}

// BuildNewService starts the run that builds the planned commit.
func (s newServiceService) BuildNewService(ctx context.Context, req *pb.BuildNewServiceRequest) (*pb.BuildNewServiceResponse, error) {
	d, err := s.draft(ctx, req.GetChoices(), "", "")
	var res *pb.SubmitRunResponse
	switch {
	case err != nil:
		return nil, err
	case d.commit.SHA() != req.GetSha():
		return nil, ci.FieldErrorf(ci.Conflict, "sha",
			"%s is now at commit %.8s; review its files again", d.commit.DefaultBranch(), d.commit.SHA())
	case d.Refusal != "":
		return nil, ci.Errorf(ci.Invalid, "%s", ci.Cut(d.Refusal, maxText))
	case d.Build == nil:
		res, err = repoService(s).RunRepo(ctx, &pb.RunRepoRequest{
			Tenant: string(d.link.Tenant), Repo: string(d.link.ID), Path: d.link.Dir, LinkedOnly: true,
			Workflow: d.Service.Release.Workflow, IdempotencyKey: req.GetIdempotencyKey(),
		})
	default:
		run := d.commit.Request(d.Files[0].Path, d.Build)
		run.Actor, run.Key = s.a.cfg.Caller(ctx).Actor, req.GetIdempotencyKey()
		res, err = s.a.submit(ctx, d.Files[0].Path, nil, run)
	}
	return &pb.BuildNewServiceResponse{Run: res.GetRun()}, err
}

// DeployNewService requests the promotion of what a run has built.
func (s newServiceService) DeployNewService(ctx context.Context, req *pb.DeployNewServiceRequest) (*pb.DeployNewServiceResponse, error) {
	link, err := s.link(ctx, req.GetChoices())
	if err != nil {
		return nil, err
	}
	r, err := s.a.find(ctx, s.a.cfg.Store.View(), req.GetRun())
	switch {
	case err != nil:
		return nil, err
	case r.Trigger == nil || r.Trigger.Repo != link.ID || r.Event() != ci.OnDispatch:
		return nil, ci.FieldErrorf(ci.Invalid, "run", "run %s is not the build of a new service from %s", r.ID, link)
	case !r.State.Terminal():
		return &pb.DeployNewServiceResponse{}, nil
	case r.State != ci.RunPassed:
		return nil, ci.FieldErrorf(ci.Conflict, "run", "cannot deploy: the build is %s", r.State)
	}
	outputs := r.Steps[len(r.Steps)-1].Outputs // the steps for its platforms come first
	d, err := s.draft(ctx, req.GetChoices(), r.Source.SHA, outputs[ci.BuildOutputPorts])
	switch {
	case err != nil:
		return nil, err
	case d.Refusal != "":
		return nil, ci.Errorf(ci.Invalid, "%s", ci.Cut(d.Refusal, maxText))
	case d.Build == nil:
		p, err := s.promote(ctx, d, r)
		return &pb.DeployNewServiceResponse{Promotion: p}, err
	case !d.Own && d.Service.Default.Config.Port == 0:
		return nil, ci.FieldErrorf(ci.Invalid, "port",
			"cannot tell which port %s listens on: the image exposes none; enter the port, or commit a service file for a worker", d.Name)
	}
	deploy, err := d.deployRequest(ctx)
	if err != nil {
		return nil, err
	}
	deploy.Image, deploy.Run = outputs[ci.BuildOutputRef], string(r.ID)
	deploy.IdempotencyKey = fmt.Sprintf("new-service/%s/%d/%s/%s/%d", r.ID, r.Round, d.Name, d.environment, req.GetChoices().GetPort())
	res, err := deployService(s).Deploy(ctx, deploy)
	return &pb.DeployNewServiceResponse{Promotion: res.GetPromotion()}, err
}

// promote returns the promotion of a run's release, and requests one unless the pipeline has.
// It returns nil until the leader has created the release and, with a pipeline, its promotion.
func (s newServiceService) promote(ctx context.Context, d *serviceDraft, r *ci.Run) (*pb.Promotion, error) {
	v := s.a.cfg.Store.View()
	release, err := releaseOfRun(v, d.Name, r.ID)
	if release == nil {
		return nil, err
	}
	for _, p := range v.Promotions(service.Key{Environment: d.environment, Service: d.Name}) {
		if p.Release == release.ID {
			return s.a.renderPromotion(ctx, p), nil
		}
	}
	// A request that overtook the pipeline's own would deploy the release twice.
	if line := v.Pipeline(d.Name); len(release.File.Pipeline) > 0 && slices.Contains(line.Built, release.ID) &&
		line.Stages[d.environment].Offered < release.Number && v.BlockOf(release) == nil {
		return nil, nil
	}
	res, err := promotionService(s).Promote(ctx, &pb.PromoteRequest{
		Tenant: string(r.Tenant), Service: d.Name, Environment: d.environment, Release: release.Name(),
	})
	return res.GetPromotion(), err
}

// releaseOfRun returns neither a release nor an error while the run waits to become one.
func releaseOfRun(v *state.View, name string, run ci.RunID) (*service.Release, error) {
	for _, b := range v.Builds() {
		if b.Run == run && b.Error == "" {
			return nil, nil
		} else if b.Run == run {
			return nil, ci.Errorf(ci.Conflict, "the build has produced no release: %s", b.Error)
		}
	}
	for _, release := range v.Releases(name) {
		if release.Run == run {
			return release, nil
		}
	}
	return nil, ci.Errorf(ci.Conflict, "run %s has produced no release of %s", run, name)
}

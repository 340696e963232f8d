package api

import (
	"context"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/actions/actionsevent"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// workflowService serves WorkflowService.
type workflowService struct{ a *API }

// GetRunWorkflow returns the stored workflow of a run.
func (s workflowService) GetRunWorkflow(ctx context.Context, req *pb.GetRunWorkflowRequest) (*pb.GetRunWorkflowResponse, error) {
	// The step of a debug run is rendered, so it can hold the values of a retry's variables.
	r, err := s.a.findOriginal(ctx, s.a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	res := &pb.GetRunWorkflowResponse{Name: r.Workflow.Name, Params: paramSpecs(r.Workflow)}
	for _, step := range r.Steps {
		if o := step.Override; len(o.Params)+len(o.Env) > 0 && (req.GetStep() == "" || req.GetStep() == step.ID) {
			res.Overrides = append(res.Overrides, &pb.StepOverride{
				Step: step.ID, Params: o.Params, Env: slices.Sorted(maps.Keys(o.Env)), By: o.By.String(),
			})
		}
	}
	switch {
	case req.GetParamsOnly():
	case req.GetStep() == "":
		res.Resolved, err = spec.Describe(r.Workflow)
	default:
		if _, err = findStep(r, req.GetStep()); err == nil {
			step := r.Workflow.Step(req.GetStep())
			res.Script, res.Command = step.Run, step.Command
			res.Resolved, err = spec.Describe(step)
		}
	}
	return res, err
}

// InspectWorkflow validates a workflow file.
func (s workflowService) InspectWorkflow(ctx context.Context, req *pb.InspectWorkflowRequest) (*pb.InspectWorkflowResponse, error) {
	if len(req.GetFile()) > maxName {
		return nil, ci.FieldErrorf(ci.Invalid, "file", "the file name has %d bytes, the maximum is %d", len(req.GetFile()), maxName)
	}
	var tenant ci.TenantID // without one, only public and shared repositories are read
	if t, err := s.a.tenant(ctx, ""); err == nil {
		tenant = t.ID
	}
	include := sentIncludes(nil)
	return s.inspect(req.GetFile(), []byte(req.GetWorkflowYaml()), include, s.a.reusable(ctx, tenant, include)), nil
}

func (s workflowService) inspect(file string, text []byte, include spec.IncludeFunc, read actions.Reader) *pb.InspectWorkflowResponse {
	w, problems := actions.Parse(text, spec.Options{File: file, Fencing: s.a.cfg.Fencing, Include: include}, read)
	res := &pb.InspectWorkflowResponse{File: file, Problems: messages(problems), Valid: problems.Err() == nil}
	if res.GetValid() {
		res.Name, res.Params = w.Name, paramSpecs(w)
		for _, e := range w.Environments {
			res.Environments = append(res.Environments, &pb.WorkflowEnvironment{Name: e.Name, Params: e.Params, Skip: e.Skip})
		}
	}
	return res
}

// ListRepoWorkflows validates the workflow files of a linked repository.
func (s workflowService) ListRepoWorkflows(ctx context.Context, req *pb.ListRepoWorkflowsRequest) (*pb.ListRepoWorkflowsResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	res := &pb.ListRepoWorkflowsResponse{}
	res.Sha, err = s.a.cfg.Triggers.EachWorkflow(ctx, tenant.ID, req.GetRepo(), req.GetRef(), func(f trigger.Found) {
		res.Workflows = append(res.Workflows, s.inspect(f.File, f.Text, f.Includes(ctx), f.Reusable(ctx)))
	})
	return res, err
}

// RepeatRun starts a new run like an earlier one.
func (s workflowService) RepeatRun(ctx context.Context, req *pb.RepeatRunRequest) (*pb.RepeatRunResponse, error) {
	r, err := s.a.find(ctx, s.a.cfg.Store.View(), req.GetRun())
	if err != nil {
		return nil, err
	}
	switch {
	case r.Debug != nil:
		return nil, ci.Errorf(ci.Conflict, "cannot repeat run %s: it is a debug run of run %s", r.ID, r.Debug.Run)
	case r.ForgeRunner() != nil:
		return nil, ci.Errorf(ci.Conflict, "cannot repeat run %s: it is a runner, which takes one job; run the job again on the forge", r.ID)
	case r.Try != nil:
		return nil, ci.Errorf(ci.Conflict, "cannot repeat run %s: `slipway try` has started it; retry the run, or try again", r.ID)
	case !r.Workflow.Dispatch && r.Actions != nil && r.Trigger != nil:
		return nil, ci.Errorf(ci.Conflict, "cannot repeat run %s: its workflow does not list workflow_dispatch; retry the run instead", r.ID)
	case !r.Workflow.Dispatch && r.Actions == nil:
		return nil, ci.Errorf(ci.Conflict, "cannot repeat run %s: its workflow sets on.dispatch to false; retry the run instead", r.ID)
	case r.Trust == ci.TrustUntrusted:
		return nil, ci.Errorf(ci.Conflict, "cannot repeat run %s: it runs untrusted code; retry the run instead", r.ID)
	case slices.ContainsFunc(r.Workflow.Steps, func(s ci.Step) bool { return s.Upload != nil }):
		return nil, ci.Errorf(ci.Conflict, "cannot repeat run %s: its steps have changed its workflow; retry it, or start the workflow again", r.ID)
	case r.RepoLogin != nil:
		return nil, ci.Errorf(ci.Conflict, "cannot repeat run %s: the credentials in its repository URL belong to that run; retry it, or submit the workflow again", r.ID)
	}
	params := map[string]string{}
	maps.Copy(params, r.Params)
	maps.Copy(params, req.GetParams())
	var link *ci.Trigger
	if t := r.Trigger; t != nil { // the link and its directory, but not the event or the commit status
		link = &ci.Trigger{Repo: t.Repo, Event: ci.OnDispatch, File: t.File, Dir: t.Dir, From: t.From}
	}
	noCache := r.NoCache
	if req.NoCache != nil {
		noCache = req.GetNoCache()
	}
	labels := r.Labels
	if req.GetLabels() != nil {
		labels = req.GetLabels().GetValues()
	}
	who := s.a.cfg.Caller(ctx)
	created, err := s.a.cfg.Submitter.Submit(ctx, submit.Request{
		Tenant: r.Tenant, Actor: who.Actor, Key: req.GetIdempotencyKey(), Digest: requestDigest(ctx), Workflow: r.Workflow, Source: r.Source,
		Params: params, Only: r.Only, Skip: r.Skip, HostPaths: who.Tenant == "", Trigger: link, Environment: r.Environment,
		Warnings: r.Warnings, Admin: who.roleIn(r.Tenant) == ci.RoleAdmin, Change: r.Change, Actions: actionsevent.Repeat(r, who.Actor.Name),
		NoCache: noCache, Labels: labels, Dir: r.Dir, File: r.File, Repeats: r,
		ExcludeUnsupported: r.Actions != nil && r.Actions.ExcludeUnsupported,
	})
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	if r, err = s.a.find(ctx, v, string(created.Run)); err != nil {
		return nil, err
	}
	return &pb.RepeatRunResponse{Run: s.a.render(ctx, v, r)}, nil
}

func paramSpecs(w *ci.Workflow) []*pb.ParamSpec {
	var out []*pb.ParamSpec
	for _, p := range w.Params {
		out = append(out, &pb.ParamSpec{
			Name: p.Name, Type: string(p.Type), Description: p.Description, DefaultValue: p.Default, Options: p.Options,
			Min: p.Min, Max: p.Max, MinLength: int32(p.MinLength), MaxLength: int32(p.MaxLength), Pattern: p.Pattern,
		})
	}
	return out
}

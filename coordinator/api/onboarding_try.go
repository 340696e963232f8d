package api

import (
	"context"
	"crypto/sha256"
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type tryService struct{ a *API }

// StartTry starts the workflows that a pull request of an uploaded work tree would start.
func (s tryService) StartTry(ctx context.Context, req *pb.StartTryRequest) (*pb.StartTryResponse, error) {
	try, err := s.request(ctx, req)
	if err != nil {
		return nil, err
	}
	plan, err := s.a.cfg.Triggers.PlanTry(ctx, try)
	if err != nil {
		return nil, err
	}
	res := &pb.StartTryResponse{Event: string(plan.Event), BaseBranch: plan.BaseBranch, LacksWorkflow: plan.LacksWorkflow}
	for _, w := range plan.Workflows {
		decision := &pb.TryWorkflow{File: valid(w.File), State: string(w.State), Reason: valid(w.Reason)}
		res.Workflows = append(res.Workflows, decision)
		if w.State != trigger.TrySelected {
			continue
		}
		res.UsesDefaultRunner = res.GetUsesDefaultRunner() || w.DefaultRunner
		if req.GetDryRun() {
			continue
		}
		decision.Run, err = s.start(ctx, w, req.GetIdempotencyKey())
		if ci.IsBackPressure(err) {
			return nil, wire.Later(err, queueFull)
		}
		if err != nil {
			return nil, err
		}
	}
	return res, nil
}

func (s tryService) request(ctx context.Context, req *pb.StartTryRequest) (trigger.TryRequest, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return trigger.TryRequest{}, err
	}
	dir, err := links.CleanDir(req.GetPath())
	if err != nil {
		return trigger.TryRequest{}, err
	}
	err = checkTry(req)
	if err != nil {
		return trigger.TryRequest{}, err
	}
	who := s.a.cfg.Caller(ctx)
	origin, _ := ci.SplitRepoLogin(req.GetRepo()) // nothing is fetched from there
	try := trigger.TryRequest{BaseBranch: req.GetBaseBranch(), BaseCommit: req.GetBaseSha(), LinkedOnly: req.GetLinkedOnly(), Run: submit.Request{
		Tenant: tenant.ID, Actor: who.Actor, HostPaths: who.Tenant == "", Dir: dir, Changes: sentChanges(req.GetChanges()), NoCache: req.GetNoCache(),
		Source: ci.Source{Repo: origin, SHA: req.GetSha(), Branch: ci.TryBranch, Archive: req.GetArchive(), Dirty: req.GetDirty()},
		Parent: req.GetParentSha(),
		Change: ci.NewChange(ci.Change{Subject: req.GetCommitSubject(), Author: req.GetCommitAuthor(), Repo: req.GetRepositoryName()}),
	}}
	if req.GetWorkflowYaml() != "" {
		try.Workflow = []byte(req.GetWorkflowYaml())
	}
	return try, nil
}

func checkTry(req *pb.StartTryRequest) error {
	const sha256Digits = 2 * sha256.Size
	switch {
	case len(req.GetArchive()) != sha256Digits || !forge.IsCommit(req.GetArchive()):
		return ci.FieldErrorf(ci.Invalid, "archive", "the archive %q is not the sha256 of an upload", ci.Cut(req.GetArchive(), 100))
	case !forge.IsCommit(req.GetSha()):
		return ci.FieldErrorf(ci.Invalid, "sha", "the sha %q is not a full commit ID", ci.Cut(req.GetSha(), 100))
	case req.GetBaseSha() != "" && !forge.IsCommit(req.GetBaseSha()):
		return ci.FieldErrorf(ci.Invalid, "base_sha", "the base_sha %q is not a full commit ID", ci.Cut(req.GetBaseSha(), 100))
	case req.GetBaseBranch() != "" && (len(req.GetBaseBranch()) > maxName || !forge.IsRef(forge.BranchPrefix+req.GetBaseBranch())):
		return ci.FieldErrorf(ci.Invalid, "base_branch", "%q is not the name of a branch", ci.Cut(req.GetBaseBranch(), 100))
	case len(req.GetWorkflowYaml()) > spec.MaxBytes:
		return ci.FieldErrorf(ci.Invalid, "workflow_yaml", "the workflow has %d bytes, the limit is %d", len(req.GetWorkflowYaml()), spec.MaxBytes)
	}
	return nil
}

// start creates one run. Each file has an idempotency key of its own, so a repeated request completes an interrupted one.
func (s tryService) start(ctx context.Context, w trigger.TryWorkflow, key string) (*pb.Run, error) {
	if key != "" {
		w.Run.Key = fmt.Sprintf("try/%x", sha256.Sum256([]byte(key+"\x00"+w.File)))
		w.Run.Digest = requestDigest(ctx)
	}
	created, err := s.a.cfg.Submitter.Submit(ctx, w.Run)
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	r, err := s.a.find(ctx, v, string(created.Run))
	if err != nil {
		return nil, err
	}
	return s.a.render(ctx, v, r), nil
}

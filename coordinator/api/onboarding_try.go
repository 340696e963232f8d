package api

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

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
	res := &pb.StartTryResponse{
		Event: string(plan.Event), BaseBranch: plan.BaseBranch, LacksWorkflow: plan.LacksWorkflow, Matched: plan.Matched,
	}
	for _, name := range plan.Names {
		res.Names = append(res.Names, valid(name))
	}
	for _, w := range plan.Workflows {
		decision := tryDecision(w)
		res.Workflows = append(res.Workflows, decision)
		if w.State != trigger.TrySelected {
			continue
		}
		res.UsesDefaultRunner = res.GetUsesDefaultRunner() || w.DefaultRunner
		if req.GetDryRun() {
			continue
		}
		decision.Run, err = s.start(ctx, w, req.GetIdempotencyKey())
		if err == nil {
			continue
		}
		// The client must learn of the runs that have started, or it could not cancel them.
		if !slices.ContainsFunc(res.GetWorkflows(), func(w *pb.TryWorkflow) bool { return w.GetRun() != nil }) || !isRefusal(err) {
			if ci.IsBackPressure(err) {
				err = wire.Later(err, queueFull)
			}
			return nil, err
		}
		decision.State, decision.Reason = string(trigger.TryRefused), valid(err.Error())
	}
	return res, nil
}

func tryDecision(w trigger.TryWorkflow) *pb.TryWorkflow {
	decision := &pb.TryWorkflow{
		File: valid(w.File), State: string(w.State), Reason: valid(w.Reason), Event: string(w.Event), WithheldSecrets: w.WithheldSecrets,
	}
	for _, job := range w.Jobs {
		decision.Jobs = append(decision.Jobs, &pb.TryJob{
			Id: job.Step, Name: valid(job.Name), State: string(job.State), Reason: valid(job.Reason), Matrix: job.Matrix, ComputesMatrix: job.ComputesMatrix,
		})
	}
	return decision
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
	try := trigger.TryRequest{
		DefaultBranch: req.GetBaseBranch(), TargetBranch: req.GetTargetBranch(), BaseCommit: req.GetBaseSha(), OwnBranch: req.GetOwnBranch(),
		LinkedOnly: req.GetLinkedOnly(), Selected: req.GetSelected(),
	}
	try.Run = submit.Request{
		Tenant: tenant.ID, Actor: who.Actor, HostPaths: who.Tenant == "", Dir: dir, Changes: sentChanges(req.GetChanges()), NoCache: req.GetNoCache(),
		Source:       ci.Source{Repo: origin, SHA: req.GetSha(), Branch: ci.TryBranch, Archive: req.GetArchive(), Dirty: req.GetDirty()},
		Parent:       req.GetParentSha(),
		Change:       ci.NewChange(ci.Change{Subject: req.GetCommitSubject(), Author: req.GetCommitAuthor(), Repo: req.GetRepositoryName()}),
		SecretValues: req.GetSecretValues(),
	}
	if len(try.Selected) > 0 { // no filter skips what the user has named
		try.Run.Changes = nil
	}
	if req.GetWorkflowYaml() != "" {
		try.Workflow = []byte(req.GetWorkflowYaml())
	}
	try.Run.Try, err = s.choices(tenant.ID, req)
	if err != nil {
		return try, err
	}
	return try, s.a.distrustBranch(ctx, &try.Run, req.GetBranchCommits())
}

// maxTryChoices limits each list of a request: the selected names, the matrix values and the secrets.
const maxTryChoices = 100

// choices returns the part of ci.Try that all runs of a request share.
func (s tryService) choices(tenant ci.TenantID, req *pb.StartTryRequest) (*ci.Try, error) {
	try := &ci.Try{MergeBase: req.GetMergeBaseSha()}
	for _, pair := range req.GetMatrix() {
		key, value, found := strings.Cut(pair, "=")
		if !found || key == "" || len(pair) > maxName {
			return nil, ci.FieldErrorf(ci.Invalid, "matrix", "%q is not KEY=VALUE of at most %d bytes", ci.Cut(pair, 100), maxName)
		}
		if try.Matrix == nil {
			try.Matrix = map[string][]string{}
		}
		try.Matrix[strings.ToLower(key)] = append(try.Matrix[strings.ToLower(key)], value)
	}
	for name, value := range req.GetSecretValues() {
		err := ci.CheckSecretName(name)
		if err != nil {
			return nil, err
		}
		if len(value) > ci.MaxSecretSize {
			return nil, ci.FieldErrorf(ci.Invalid, "secret_values", "secret %s is larger than %s", name, ci.Size(ci.MaxSecretSize))
		}
	}
	v := s.a.cfg.Store.View()
	var stored []string
	for _, secret := range slices.Concat(v.Secrets(tenant, ci.SecretValue), v.Secrets(tenant, ci.SecretRegistry)) {
		if ci.TrustMember.MayRead(secret) {
			stored = append(stored, secret.ID.Name)
		}
	}
	for _, name := range req.GetStoredSecrets() {
		err := ci.CheckSecretName(name)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(stored, name) {
			return nil, ci.FieldErrorf(ci.Invalid, "stored_secrets", "the secret %s has no value: set the variable %[1]s, or write --secret %[1]s=VALUE; "+
				"the secrets of tenant %s that a try may read are: %s", name, tenant, cmp.Or(strings.Join(stored, ", "), "none"))
		}
		try.Secrets = append(try.Secrets, ci.TrySecret{Name: name})
	}
	return try, nil
}

// distrustBranch makes the run of an upload untrusted if a commit of the user's branch is.
func (a *API) distrustBranch(ctx context.Context, run *submit.Request, sent []*pb.BranchCommit) error {
	if len(sent) == 0 {
		return nil
	}
	if len(sent) > ci.MaxBranchCommits {
		return ci.FieldErrorf(ci.Invalid, "branch_commits", "the branch has %d commits, the limit is %d", len(sent), ci.MaxBranchCommits)
	}
	var commits []ci.BranchCommit
	for _, c := range sent {
		if !forge.IsCommit(c.GetSha()) {
			return ci.FieldErrorf(ci.Invalid, "branch_commits", "%q is not a full commit ID", ci.Cut(c.GetSha(), 100))
		}
		commits = append(commits, ci.BranchCommit{SHA: c.GetSha(), Parents: c.GetParents()})
	}
	origin, _ := ci.SplitRepoLogin(run.Source.Repo)
	untrusted, err := a.cfg.Triggers.DistrustsBranch(ctx, run.Tenant, origin, commits)
	if untrusted {
		run.Trust = ci.TrustUntrusted
	}
	return err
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
	case req.GetMergeBaseSha() != "" && !forge.IsCommit(req.GetMergeBaseSha()):
		return ci.FieldErrorf(ci.Invalid, "merge_base_sha", "the merge_base_sha %q is not a full commit ID", ci.Cut(req.GetMergeBaseSha(), 100))
	case max(len(req.GetSelected()), len(req.GetMatrix()), len(req.GetSecretValues())+len(req.GetStoredSecrets())) > maxTryChoices:
		return ci.Errorf(ci.Invalid, "a try takes at most %d names, as many matrix values, and as many secrets", maxTryChoices)
	case len(req.GetWorkflowYaml()) > spec.MaxBytes:
		return ci.FieldErrorf(ci.Invalid, "workflow_yaml", "the workflow has %d bytes, the limit is %d", len(req.GetWorkflowYaml()), spec.MaxBytes)
	}
	for field, branch := range map[string]string{"base_branch": req.GetBaseBranch(), "target_branch": req.GetTargetBranch(), "own_branch": req.GetOwnBranch()} {
		if branch != "" && (len(branch) > maxName || !forge.IsRef(forge.BranchPrefix+branch)) {
			return ci.FieldErrorf(ci.Invalid, field, "%q is not the name of a branch", ci.Cut(branch, 100))
		}
	}
	return nil
}

// start creates one run. Each run has an idempotency key of its own, so a repeated request completes an interrupted one.
func (s tryService) start(ctx context.Context, w trigger.TryWorkflow, key string) (*pb.Run, error) {
	if key != "" {
		w.Run.Key = fmt.Sprintf("try/%x", sha256.Sum256([]byte(key+"\x00"+w.File+"\x00"+string(w.Event))))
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

package api

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// mergeQueueService serves MergeQueueService.
type mergeQueueService struct{ api *API }

// SetMergePriority sets the priority of a pull request.
func (s mergeQueueService) SetMergePriority(ctx context.Context, req *pb.SetMergePriorityRequest) (*pb.SetMergePriorityResponse, error) {
	r, p, err := mergeService(s).find(ctx, s.api.cfg.Store.View(), req.GetTenant(), req.GetRepo(), int(req.GetNumber()))
	if err != nil {
		return nil, err
	}
	if err := s.api.cfg.Caller(ctx).authorize(r.Tenant); err != nil {
		return nil, err
	}
	if err := s.api.propose(ctx, "", &state.PrioritizeMerge{Link: r.ID, Number: p.Number, Priority: policy.Priority(req.GetPriority())}); err != nil {
		return nil, err
	}
	v := s.api.cfg.Store.View()
	return &pb.SetMergePriorityResponse{PullRequest: mergeService(s).render(ctx, v, r, cmp.Or(v.Pull(r, p.Number), p), v.Pulls(r))}, nil
}

// queue returns the link and the base branch of a queue that the caller may control.
func (s mergeQueueService) queue(ctx context.Context, tenant, repo, branch string) (*ci.Repo, string, error) {
	repos, err := mergeService(s).repos(ctx, tenant, repo)
	if err != nil {
		return nil, "", err
	}
	if len(repos) != 1 {
		return nil, "", ci.FieldErrorf(ci.Invalid, "repo", "name one repository; `slipway repo ls` lists them")
	}
	return repos[0], cmp.Or(branch, repos[0].DefaultBranch), s.api.cfg.Caller(ctx).authorize(repos[0].Tenant)
}

// PauseMergeQueue stops the merges into a branch.
func (s mergeQueueService) PauseMergeQueue(ctx context.Context, req *pb.PauseMergeQueueRequest) (*pb.PauseMergeQueueResponse, error) {
	r, branch, err := s.queue(ctx, req.GetTenant(), req.GetRepo(), req.GetBranch())
	if err != nil {
		return nil, err
	}
	// A misspelled branch must not look like a paused queue.
	v := s.api.cfg.Store.View()
	if branch != r.DefaultBranch && v.Head(r.ID, forge.BranchPrefix+branch) == nil &&
		!slices.ContainsFunc(v.Pulls(r), func(p *policy.Pull) bool { return p.Base == branch }) {
		return nil, ci.FieldErrorf(ci.NotFound, "branch", "%s has no branch %q", r.Name, ci.Cut(branch, 200))
	}
	if err := s.api.propose(ctx, "", &state.PauseMerges{Link: r.ID, Base: branch, Reason: req.GetReason()}); err != nil {
		return nil, err
	}
	return &pb.PauseMergeQueueResponse{Pause: renderPause(r, state.MergePause(s.api.cfg.Store.View(), r, branch))}, nil
}

// ResumeMergeQueue ends a pause.
func (s mergeQueueService) ResumeMergeQueue(ctx context.Context, req *pb.ResumeMergeQueueRequest) (*pb.ResumeMergeQueueResponse, error) {
	r, branch, err := s.queue(ctx, req.GetTenant(), req.GetRepo(), req.GetBranch())
	if err != nil {
		return nil, err
	}
	pause := state.MergePause(s.api.cfg.Store.View(), r, branch)
	if pause == nil {
		return nil, ci.FieldErrorf(ci.NotFound, "branch", "the merge queue of %q is not paused; `slipway pr queue` lists the pauses", ci.Cut(branch, 200))
	}
	if err := s.api.propose(ctx, "", &state.PauseMerges{Link: r.ID, Base: branch, Resume: true}); err != nil {
		return nil, err
	}
	return &pb.ResumeMergeQueueResponse{Pause: renderPause(r, pause)}, nil
}

func renderPause(r *ci.Repo, p *policy.Pause) *pb.MergePause {
	if p == nil {
		return nil
	}
	return &pb.MergePause{
		Repo: r.Name, RepoId: string(r.ID), Tenant: string(r.Tenant), Branch: valid(p.Base),
		PausedBy: p.By.String(), Reason: valid(p.Reason), PausedAt: timestamppb.New(p.At),
	}
}

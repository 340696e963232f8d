package api

import (
	"cmp"
	"context"
	"math"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// mergeService serves MergeService.
type mergeService struct{ api *API }

// repos returns one visible link to each selected repository.
func (s mergeService) repos(ctx context.Context, tenant, repo string) ([]*ci.Repo, error) {
	all, err := repoService{s.api}.visible(ctx, tenant, repo, "")
	seen := map[string]bool{}
	return slices.DeleteFunc(all, func(r *ci.Repo) bool {
		repeated := seen[policy.RepoKey(r)]
		seen[policy.RepoKey(r)] = true
		return repeated
	}), err
}

// ListPullRequests lists pull requests with their conditions.
func (s mergeService) ListPullRequests(ctx context.Context, req *pb.ListPullRequestsRequest) (*pb.ListPullRequestsResponse, error) {
	repos, err := s.repos(ctx, req.GetTenant(), req.GetRepo())
	if err != nil {
		return nil, err
	}
	v, res := s.api.cfg.Store.View(), &pb.ListPullRequestsResponse{}
	for _, r := range repos {
		for _, pause := range state.MergePauses(v, r) {
			res.Pauses = append(res.Pauses, renderPause(r, pause))
		}
		var list []*pb.PullRequest
		all := v.Pulls(r)
		for _, p := range all {
			if (!p.State.Ended() || req.GetIncludeEnded()) && (!req.GetQueueOnly() || p.Position(all) > 0) {
				list = append(list, s.render(ctx, v, r, p, all))
			}
		}
		slices.SortStableFunc(list, func(a, b *pb.PullRequest) int {
			return cmp.Compare(cmp.Or(a.GetPosition(), math.MaxInt32), cmp.Or(b.GetPosition(), math.MaxInt32))
		})
		res.PullRequests = append(res.PullRequests, list...)
	}
	return res, nil
}

func (s mergeService) find(ctx context.Context, v *state.View, tenant, repo string, number int) (*ci.Repo, *policy.Pull, error) {
	repos, err := s.repos(ctx, tenant, repo)
	if err != nil {
		return nil, nil, err
	}
	switch repos = slices.DeleteFunc(repos, func(r *ci.Repo) bool { return v.Pull(r, number) == nil }); len(repos) {
	case 0:
		return nil, nil, ci.FieldErrorf(ci.NotFound, "number", "there is no pull request %d under a review policy; `slipway pr ls` lists them", number)
	case 1:
		return repos[0], v.Pull(repos[0], number), nil
	}
	return nil, nil, ci.FieldErrorf(ci.Invalid, "repo", "several repositories have a pull request %d; name one, as in %s#%d", number, repos[0].Name, number)
}

// GetPullRequest returns one pull request.
func (s mergeService) GetPullRequest(ctx context.Context, req *pb.GetPullRequestRequest) (*pb.GetPullRequestResponse, error) {
	v := s.api.cfg.Store.View()
	r, p, err := s.find(ctx, v, req.GetTenant(), req.GetRepo(), int(req.GetNumber()))
	if err != nil {
		return nil, err
	}
	out := s.render(ctx, v, r, p, v.Pulls(r))
	for _, n := range state.MergeNotifications(v, r) {
		if n.Merge.Number == p.Number && s.api.cfg.Caller(ctx).sees(n.Tenant) {
			out.Notifications = append(out.Notifications, notificationService(s).renderTo(n.Merge.To, n))
		}
	}
	return &pb.GetPullRequestResponse{PullRequest: out}, nil
}

// DequeuePullRequest withdraws a pull request from the queue.
func (s mergeService) DequeuePullRequest(ctx context.Context, req *pb.DequeuePullRequestRequest) (*pb.DequeuePullRequestResponse, error) {
	v := s.api.cfg.Store.View()
	r, p, err := s.find(ctx, v, req.GetTenant(), req.GetRepo(), int(req.GetNumber()))
	if err != nil {
		return nil, err
	}
	if err := s.api.cfg.Caller(ctx).authorize(r.Tenant); err != nil {
		return nil, err
	}
	if err := s.api.propose(ctx, "", &state.RequestMerge{Link: r.ID, Number: p.Number, Head: p.Head, Base: p.Base, Withdraw: true}); err != nil {
		return nil, err
	}
	v = s.api.cfg.Store.View()
	return &pb.DequeuePullRequestResponse{PullRequest: s.render(ctx, v, r, cmp.Or(v.Pull(r, p.Number), p), v.Pulls(r))}, nil
}

func (s mergeService) render(ctx context.Context, v *state.View, r *ci.Repo, p *policy.Pull, all []*policy.Pull) *pb.PullRequest {
	out := &pb.PullRequest{
		Repo: r.Name, RepoId: string(r.ID), Tenant: string(r.Tenant), Number: int32(p.Number), Title: valid(p.Title), Author: valid(p.Author), Url: valid(p.URL),
		Head: p.Head, Base: valid(p.Base), Verdict: renderVerdict(p.Verdict), State: string(p.State), Position: int32(p.Position(all)), Message: valid(p.Message),
		TestBase: p.Test.BaseCommit, TestCommit: p.Test.Commit, MergeCommit: p.MergeCommit, UpdatedAt: timestamppb.New(p.UpdatedAt),
		Priority: string(cmp.Or(p.Priority, policy.PriorityNormal)), Mismatch: p.Mismatch,
	}
	if p.State.Active() {
		out.TestFailure = valid(p.Test.Failure)
	}
	for _, number := range p.Test.Ahead {
		out.TestedBehind = append(out.TestedBehind, int32(number))
	}
	if !p.State.Ended() {
		out.Pause = renderPause(r, state.MergePause(v, r, p.Base))
	}
	if p.RequestedBy != (ci.Actor{}) {
		out.RequestedBy = p.RequestedBy.String()
	}
	if !p.QueuedAt.IsZero() {
		out.QueuedAt = timestamppb.New(p.QueuedAt)
	}
	for _, t := range p.Test.Runs {
		if !s.api.cfg.Caller(ctx).knows(t.Tenant) {
			continue
		}
		m := &pb.MergeTestRun{Workflow: valid(t.Workflow), Run: string(t.Run)}
		if run := v.Run(t.Run); run != nil {
			m.State = string(run.State)
		}
		out.TestRuns = append(out.TestRuns, m)
	}
	return out
}

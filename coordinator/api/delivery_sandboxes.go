package api

import (
	"cmp"
	"context"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// sandboxService serves SandboxService.
type sandboxService struct{ a *API }

// ListSandboxes lists sandboxes by service and pull request.
func (s sandboxService) ListSandboxes(ctx context.Context, req *pb.ListSandboxesRequest) (*pb.ListSandboxesResponse, error) {
	res, version, err := pollView(ctx, s.a, req, func(v *state.View) (*pb.ListSandboxesResponse, error) {
		inScope, err := s.a.tenantScope(ctx, req.GetTenant())
		if err != nil {
			return nil, err
		}
		res := &pb.ListSandboxesResponse{}
		for _, row := range v.Sandboxes() {
			if sandboxGone(v, row) || !inScope(row.Tenant) || !selectsSandbox(req, row) {
				continue
			}
			m := renderSandbox(v, row)
			if req.GetPullRequest() != 0 { // finding them reads the routes of a whole environment
				m.ChangeUrls = changeURLs(v, row)
			}
			res.Sandboxes = append(res.Sandboxes, m)
		}
		slices.SortStableFunc(res.Sandboxes, func(a, b *pb.Sandbox) int {
			return cmp.Or(cmp.Compare(a.GetService(), b.GetService()), cmp.Compare(a.GetPullRequest(), b.GetPullRequest()))
		})
		return res, nil
	})
	if err != nil {
		return nil, err
	}
	res.Version = version
	return res, nil
}

// sandboxGone reports whether a row has no sandbox to list: none was started, or its removal has finished.
func sandboxGone(v *state.View, s *state.Sandbox) bool {
	if s.State == "" {
		return true
	}
	svc := v.Service(s.Key)
	removing := svc != nil && svc.Removing
	return s.Removed != "" && !removing
}

// selectsSandbox reports whether a sandbox matches each filter that a request sets.
func selectsSandbox(req *pb.ListSandboxesRequest, s *state.Sandbox) bool {
	sameService := req.GetService() == "" || req.GetService() == s.Key.Service
	sameRepo := req.GetRepo() == "" || ci.RepoID(req.GetRepo()) == s.Repo
	samePull := req.GetPullRequest() == 0 || int(req.GetPullRequest()) == s.PullRequest
	return sameService && sameRepo && samePull
}

func renderSandbox(v *state.View, s *state.Sandbox) *pb.Sandbox {
	out := &pb.Sandbox{
		Name:        state.SandboxName(s.PullRequest),
		Service:     s.Key.Service,
		Environment: s.Key.Environment,
		Tenant:      string(s.Tenant),
		State:       string(s.State),
		Reason:      s.Message,
		Repo:        string(s.Repo),
		PullRequest: int32(s.PullRequest),
		Commit:      s.Build.Commit,
		Release:     s.Release,
		Deployment:  int32(s.Deployment),
		Run:         string(s.Build.Run),
		VerifyRun:   string(s.VerifyRun),
		UpdatedAt:   timestamppb.New(s.UpdatedAt),
	}
	if s.Removed != "" {
		out.State = "removing"
		out.Reason = s.Removed
	}
	if s.Live() {
		out.Url = v.URL(s.Key)
		out.ExpiresAt = timestamppb.New(s.ExpiresAt)
	}
	return out
}

// changeURLs returns the URLs of the front ends of the change that a sandbox's pull request belongs to.
func changeURLs(v *state.View, s *state.Sandbox) (urls []string) {
	link := v.Repo(s.Repo)
	if link == nil {
		return nil
	}
	graph := state.GraphOf(v)
	change := graph.Change(state.PullOf(link, s.PullRequest))
	for _, front := range graph.FrontEnds(change) {
		urls = append(urls, front.URL)
	}
	return urls
}

// RemoveSandbox removes a sandbox and deletes its volumes.
func (s sandboxService) RemoveSandbox(ctx context.Context, req *pb.RemoveSandboxRequest) (*pb.RemoveSandboxResponse, error) {
	v := s.a.cfg.Store.View()
	name, tenant, err := s.a.findServiceName(ctx, v, req.GetTenant(), req.GetService())
	if err != nil {
		return nil, err
	}
	var known []string
	for _, row := range v.Sandboxes() {
		if !row.Live() || row.Tenant != tenant || row.Key.Service != name {
			continue
		}
		if row.Key.Sandbox == req.GetName() {
			why := s.a.cfg.Caller(ctx).Actor.Name + " removed it"
			op := &state.RemoveSandbox{Repo: row.Repo, PullRequest: row.PullRequest, Reason: why}
			return &pb.RemoveSandboxResponse{}, s.a.propose(ctx, "", op)
		}
		known = append(known, row.Key.Sandbox)
	}
	return nil, ci.FieldErrorf(ci.NotFound, "name", "service %s has no sandbox %q; there are %s", name, ci.Cut(req.GetName(), maxName), names(known))
}

package api

import (
	"context"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/runs/search"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/paging"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	defaultSearchLimit = 10
	maxSearchLimit     = 100
	maxRepositoryNames = 1000
)

// searchService serves SearchService.
type searchService struct{ a *API }

// tenants returns the named tenant, or else all that the caller sees.
func (s searchService) tenants(ctx context.Context, name string) ([]ci.TenantID, error) {
	if name == "" {
		return tenantsWhere(s.a.cfg.Store.View(), s.a.cfg.Caller(ctx).sees), nil
	}
	t, err := s.a.tenant(ctx, name)
	if err != nil {
		return nil, err
	}
	return []ci.TenantID{t.ID}, nil
}

func tenantsWhere(v *state.View, want func(ci.TenantID) bool) (ids []ci.TenantID) {
	for _, t := range v.Tenants() {
		if want(t.ID) {
			ids = append(ids, t.ID)
		}
	}
	return ids
}

// Search finds runs, branches and services.
func (s searchService) Search(ctx context.Context, req *pb.SearchRequest) (*pb.SearchResponse, error) {
	tenants, err := s.tenants(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	limit, err := bounded(req.GetLimit(), defaultSearchLimit, maxSearchLimit)
	if err != nil {
		return nil, err
	}
	q, err := search.Parse(req.GetQuery())
	if err != nil {
		return nil, err
	}
	runs := s.a.search.Runs(tenants, q, limit+1)
	res := &pb.SearchResponse{More: len(runs) > limit}
	for _, r := range runs[:min(len(runs), limit)] {
		row := searchRow(r)
		res.Runs = append(res.Runs, row)
		branch := &pb.BranchMatch{Tenant: row.GetTenant(), Repository: row.GetChange().GetRepository(), Name: row.GetBranch()}
		if q.MatchesText(r.Branch) && !slices.ContainsFunc(res.Branches, func(b *pb.BranchMatch) bool {
			return b.GetName() == branch.GetName() && b.GetRepository() == branch.GetRepository() && b.GetTenant() == branch.GetTenant()
		}) {
			res.Branches = append(res.Branches, branch)
		}
	}
	v := s.a.cfg.Store.View()
	for _, tenant := range tenants {
		for _, name := range state.ActiveServiceNames(v, tenant) {
			switch {
			case !q.MatchesText(name):
			case len(res.Services) == limit:
				res.More = true
			default:
				res.Services = append(res.Services, &pb.ServiceMatch{Tenant: string(tenant), Name: name})
			}
		}
	}
	return res, nil
}

func searchRow(s *state.RunSummary) *pb.Run {
	row := &pb.Run{
		Id: string(s.ID), Tenant: string(s.Tenant), Workflow: s.Workflow, Number: int32(s.Number), Name: ci.RunName(s.Workflow, s.Number),
		State: string(s.State), Sha: s.SHA, Branch: valid(s.Branch), Tag: valid(s.Tag), PullRequest: int32(s.PullRequest),
		CreatedAt: timestamppb.New(s.CreatedAt), Change: wire.Change(ci.Source{}, s.Change),
	}
	if row.Change == nil && s.Repo != "" {
		row.Change = &pb.ChangeSummary{}
	}
	if row.Change != nil {
		row.Change.Repository = valid(s.Repo)
	}
	return row
}

// ListRepositoryNames lists the choices of the repository filter.
func (s searchService) ListRepositoryNames(ctx context.Context, req *pb.ListRepositoryNamesRequest,
) (*pb.ListRepositoryNamesResponse, error) {
	tenants, err := s.tenants(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	list := state.SummariesOf(v).Repos(func(t ci.TenantID) bool { return slices.Contains(tenants, t) })
	for _, tenant := range tenants {
		for _, r := range v.ReposOf(tenant) {
			list = append(list, ci.RepoName(ci.Source{Repo: r.URL}, nil))
		}
	}
	for i := range list {
		list[i] = valid(list[i])
	}
	slices.Sort(list)
	list = slices.Compact(list)
	return &pb.ListRepositoryNamesResponse{Names: list[:min(len(list), paging.Limit(ctx, maxRepositoryNames))]}, nil
}

// runNamed returns the ID of the run with a name such as ci#12 or shop:ci#12. It returns
// any other text unchanged.
func (a *API) runNamed(ctx context.Context, v *state.View, name string) (string, error) {
	workflow, number, ok := ci.ParseRunName(name)
	if !ok {
		return name, nil
	}
	tenants := tenantsWhere(v, a.cfg.Caller(ctx).knows)
	var found []*state.RunSummary
	// The qualified reading comes first, so that another tenant's workflow cannot take the name.
	if tenant, rest, ok := strings.Cut(workflow, ":"); ok && slices.Contains(tenants, ci.TenantID(tenant)) {
		found = a.search.Named([]ci.TenantID{ci.TenantID(tenant)}, rest, number)
	} else {
		found = a.search.Named(tenants, workflow, number)
	}
	switch len(found) {
	case 0:
		return "", ci.FieldErrorf(ci.NotFound, "run", "there is no run %q; `slipway runs ls` lists them", ci.Cut(name, maxName))
	case 1:
		return string(found[0].ID), nil
	}
	choices := make([]string, len(found))
	for i, s := range found {
		choices[i] = string(s.Tenant) + ":" + name
	}
	slices.Sort(choices)
	return "", ci.FieldErrorf(ci.Invalid, "run", "several tenants have a run %s; choose one of %s", name, names(choices))
}

// fullRunID returns the ID of the one run whose short ID is given, and any other text unchanged.
func (a *API) fullRunID(ctx context.Context, v *state.View, text string) ci.RunID {
	archived := func(t ci.TenantID) bool {
		_, some := v.Archived(t)
		return some && a.cfg.Caller(ctx).knows(t)
	}
	if found := a.search.WithShortID(tenantsWhere(v, archived), text); len(found) == 1 {
		return found[0].ID
	}
	return ci.RunID(text)
}

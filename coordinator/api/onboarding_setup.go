package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/paging"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const maxRepoProblems = 50

// setupService serves SetupService.
type setupService struct{ a *API }

// mountSetup mounts the services of setup.proto.
func (a *API) mountSetup(mux *serviceMux, opts []connect.HandlerOption) {
	mux.mount(slipwayv1connect.NewInvitationServiceHandler(invitationService{a}, opts...))
	mux.mount(slipwayv1connect.NewSetupServiceHandler(setupService{a}, opts...))
	mux.mount(slipwayv1connect.NewNewServiceServiceHandler(newServiceService{a}, opts...))
}

// GetSetup returns the first-run checklist.
func (s setupService) GetSetup(context.Context, *pb.GetSetupRequest) (*pb.GetSetupResponse, error) {
	steps := setupSteps(s.a.cfg.Store.View())
	open := slices.ContainsFunc(steps, func(step *pb.SetupStep) bool { return !step.GetDone() && !step.GetOptional() })
	return &pb.GetSetupResponse{Steps: steps, Complete: !open}, nil
}

// setupSteps derives the checklist. Nothing is stored, so a step reopens when its object goes away.
func setupSteps(v *state.View) []*pb.SetupStep {
	agents := slices.DeleteFunc(v.Agents(), func(a *ci.Agent) bool { return a.State == ci.AgentGone })
	hosted := slices.DeleteFunc(v.Environments(), func(e *service.Environment) bool {
		return !slices.ContainsFunc(agents, func(a *ci.Agent) bool { return e.HasPool(a.Pool) })
	})
	tenants := slices.DeleteFunc(v.Tenants(), func(t *ci.Tenant) bool { return t.ID == ci.DefaultTenant })
	users := slices.DeleteFunc(v.Users(), func(u *ci.User) bool { return u.Removed != nil })
	served := slices.DeleteFunc(v.Services(), func(s *service.Service) bool { return s.Current == 0 })
	capacity := setupStep("agents", false, agents, func(a *ci.Agent) string { return a.Name })
	if len(agents) == 0 {
		capacity = setupStep("agents", false, state.ScalingOf(v).Groups(), func(g *scale.Group) string { return "group " + string(g.Key()) })
	}
	steps := []*pb.SetupStep{
		capacity,
		setupStep("tenant", true, tenants, func(t *ci.Tenant) string { return string(t.ID) }),
		setupStep("environment", false, hosted, func(e *service.Environment) string { return e.Name }),
		setupStep("forge", true, v.Forges(), func(f *ci.Forge) string { return f.Name }),
		setupStep("provider", true, v.Providers(), func(p *ci.Provider) string { return p.Name }),
		setupStep("members", true, users, func(u *ci.User) string { return u.Name }),
		setupStep("repository", false, v.Repos(), (*ci.Repo).String),
		setupStep("service", false, served, func(s *service.Service) string { return s.Key.Service }),
	}
	if environment := steps[2]; !environment.GetDone() && len(v.Environments()) > 0 {
		environment.Detail = "No environment has an agent in its pools"
	}
	if members := steps[5]; len(users) < 2 {
		members.Done, members.Detail = false, ""
	}
	return steps
}

func setupStep[T any](id string, optional bool, found []T, name func(T) string) *pb.SetupStep {
	const shown = 3
	step := &pb.SetupStep{Id: id, Optional: optional, Done: len(found) > 0}
	var all []string
	for _, item := range found {
		all = append(all, valid(name(item)))
	}
	all = slices.Compact(slices.Sorted(slices.Values(all)))
	step.Detail = strings.Join(all[:min(len(all), shown)], ", ")
	if len(all) > shown {
		step.Detail += fmt.Sprintf(" and %d more", len(all)-shown)
	}
	return step
}

// ListRepoProblems lists what keeps default branches from starting runs.
func (s setupService) ListRepoProblems(ctx context.Context, req *pb.ListRepoProblemsRequest) (*pb.ListRepoProblemsResponse, error) {
	repos, err := repoService(s).visible(ctx, req.GetTenant(), "", "")
	if err != nil {
		return nil, err
	}
	v, res := s.a.cfg.Store.View(), &pb.ListRepoProblemsResponse{}
	for _, r := range repos {
		add := func(sha, file, message string) {
			res.Problems = append(res.Problems, &pb.RepoProblem{
				Tenant: string(r.Tenant), Repo: string(r.ID), RepoName: valid(r.String()), Branch: valid(r.DefaultBranch),
				Sha: sha, File: valid(file), Message: valid(message),
			})
		}
		if r.ReadError != "" {
			add("", "", r.ReadError)
		}
		if head := v.Head(r.ID, forge.BranchPrefix+r.DefaultBranch); head.Open() {
			for _, check := range head.Checks {
				if check.State == ci.CheckInvalid || check.State == ci.CheckRefused {
					add(head.Commit, check.File, check.Message)
				}
			}
		}
	}
	res.Problems = res.GetProblems()[:min(len(res.GetProblems()), paging.Limit(ctx, maxRepoProblems))]
	return res, nil
}

// flowKey returns what binds a manifest flow to the caller's browser session.
func (s setupService) flowKey(ctx context.Context) (string, error) {
	session := s.a.cfg.Caller(ctx).session()
	if session == nil || session.Kind != ci.SessionBrowser {
		return "", ci.Errorf(ci.Forbidden,
			"only a user in a browser can register a GitHub App; for an existing App, use `slipway forge add`")
	}
	return session.Hash, nil
}

// StartGitHubApp begins GitHub's App manifest flow.
func (s setupService) StartGitHubApp(ctx context.Context, req *pb.StartGitHubAppRequest) (*pb.StartGitHubAppResponse, error) {
	key, err := s.flowKey(ctx)
	if err != nil {
		return nil, err
	}
	app := links.AppRequest{Name: req.GetName(), URL: req.GetUrl(), Organization: req.GetOrganization(), MergeQueue: req.GetMergeQueue()}
	app.Actions, app.Runners = req.GetActions(), req.GetRunners()
	action, manifest, err := s.a.cfg.Links.StartApp(app, key, time.Now())
	return &pb.StartGitHubAppResponse{ActionUrl: action, Manifest: manifest}, err
}

// FinishGitHubApp stores the App that GitHub has registered.
func (s setupService) FinishGitHubApp(ctx context.Context, req *pb.FinishGitHubAppRequest) (*pb.FinishGitHubAppResponse, error) {
	key, err := s.flowKey(ctx)
	if err != nil {
		return nil, err
	}
	back := links.AppReturn{Actor: s.a.cfg.Caller(ctx).Actor, Code: req.GetCode(), State: req.GetState(), CACert: req.GetCaCertificates()}
	f, install, err := s.a.cfg.Links.FinishApp(ctx, back, key, time.Now())
	if err != nil {
		return nil, err
	}
	return &pb.FinishGitHubAppResponse{Forge: forgeService(s).message(f), InstallUrl: install}, nil
}

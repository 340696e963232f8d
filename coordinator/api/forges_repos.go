package api

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/paging"
	"github.com/slipway-ci/slipway/shared/forges/triggerfilter"
	"github.com/slipway-ci/slipway/shared/spec"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// repoService serves RepoService.
type repoService struct{ a *API }

func (s repoService) linkRequest(ctx context.Context, req *pb.LinkRepoRequest) (links.LinkRequest, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return links.LinkRequest{}, err
	}
	who := s.a.cfg.Caller(ctx)
	link := links.LinkRequest{
		Actor: who.Actor, Tenant: tenant.ID, ClusterAdmin: who.Tenant == "", ForgeToken: req.GetForgeToken(),
		URL: req.GetUrl(), Forge: req.GetForge(), Dir: req.GetPath(), Protected: req.GetProtected(),
		Poll: time.Duration(req.GetPollSeconds() * float64(time.Second)), NoWebhook: req.GetNoWebhook(), Actions: req.Actions,
		LeaveOutUnsupported: req.LeaveOutUnsupported, ToolCache: toolsOf(req.GetToolCache()),
	}
	if req.GetLeaveOut() != nil {
		link.LeaveOut = new(req.GetLeaveOut().GetJobs())
	}
	for _, name := range req.GetUpstreams() {
		upstream, err := s.a.tenant(ctx, name) // the link reveals when that tenant's runs finish
		if err != nil {
			return links.LinkRequest{}, err
		}
		link.Upstreams = append(link.Upstreams, upstream.ID)
	}
	return link, nil
}

// LinkRepo links a repository to a tenant.
func (s repoService) LinkRepo(ctx context.Context, req *pb.LinkRepoRequest) (*pb.LinkRepoResponse, error) {
	link, err := s.linkRequest(ctx, req)
	if err != nil {
		return nil, err
	}
	located, err := s.a.cfg.Links.Locate(link.Tenant, link.URL, link.Forge, link.ClusterAdmin)
	if err != nil {
		return nil, err
	}
	located.Dir, err = links.CleanDir(link.Dir)
	if err != nil {
		return nil, err
	}
	defer s.lock(located)()
	before := s.a.cfg.Store.View()
	var current *pb.Repo
	old := before.SameRepo(located)
	if old != nil {
		current = repoMessage(before, old)
	}
	err = mergeEdit(req, req.GetBase(), current, linkSettings, "the link of "+located.String())
	if err != nil {
		return nil, err
	}
	link, err = s.linkRequest(ctx, req) // with the merged settings
	if err != nil {
		return nil, err
	}
	// Only the forge knows whether the URL names a repository that is linked under another spelling.
	link.Check = func(r, old *ci.Repo) error { return checkNew(req.GetCreateOnly(), old != nil, "a link of "+r.String()) }
	r, err := s.a.cfg.Links.Link(ctx, link)
	if err != nil {
		return nil, err
	}
	res := &pb.LinkRepoResponse{
		Repo: repoMessage(s.a.cfg.Store.View(), r), Changed: new(!state.InEffect(before, link.Actor, &state.LinkRepo{Repo: *r})),
	}
	res.Warnings = s.a.cfg.Triggers.LeaveOutWarnings(ctx, r)
	if !r.Ready {
		res.Warnings = append(res.Warnings, "pushes start runs only once `slipway repo ls` shows the link as ok: "+cmp.Or(r.ReadError, "its refs are still being recorded"))
	}
	if loopback(r.Webhook) && !loopback(r.WebURL) {
		res.Warnings = append(res.Warnings, fmt.Sprintf(
			"the forge cannot reach %s, so only polling, every %s, finds events; set public_url on the coordinators, or link with --no-webhook", r.Webhook, r.Poll))
	}
	return res, nil
}

// lock orders the changes of a link.
func (s repoService) lock(r *ci.Repo) (unlock func()) {
	name := strings.TrimSuffix(path.Base(strings.ToLower(r.Name)), ".git") // the same for each URL of the repository
	return s.a.editing.lock("link", string(r.Tenant), name, r.Dir)
}

func linkSettings(m *pb.Repo) *pb.LinkRepoRequest {
	return &pb.LinkRepoRequest{
		PollSeconds: m.GetPollSeconds(), NoWebhook: m.GetWebhookUrl() == "", Protected: m.GetProtected(), Upstreams: m.GetUpstreams(),
		Actions: new(m.GetActions()), LeaveOutUnsupported: new(m.GetLeaveOutUnsupported()),
		ToolCache: &pb.ToolCacheSetting{Tools: m.GetToolCache()}, LeaveOut: &pb.LeaveOutSetting{Jobs: m.GetLeaveOut()},
	}
}

func loopback(address string) bool {
	u, err := url.Parse(address)
	return err == nil && (u.Hostname() == "localhost" || net.ParseIP(u.Hostname()).IsLoopback())
}

// visible returns the caller's links, narrowed by each argument that is not empty.
func (s repoService) visible(ctx context.Context, tenant, repo, dir string) ([]*ci.Repo, error) {
	v, who := s.a.cfg.Store.View(), s.a.cfg.Caller(ctx)
	if tenant != "" {
		if _, err := s.a.tenant(ctx, tenant); err != nil {
			return nil, err
		}
	}
	clean, err := links.CleanDir(dir)
	if err != nil {
		return nil, err
	}
	found := slices.DeleteFunc(v.Repos(), func(r *ci.Repo) bool {
		return !who.sees(r.Tenant) || tenant != "" && string(r.Tenant) != tenant || dir != "" && r.Dir != clean || repo != "" && !links.Matches(v, r, repo)
	})
	if repo != "" && len(found) == 0 {
		return nil, ci.FieldErrorf(ci.NotFound, "repo", "%s is not linked; `slipway repo ls` lists the links", ci.Cut(ci.RedactRepo(repo), 200))
	}
	return found, nil
}

// ListRepos lists links.
func (s repoService) ListRepos(ctx context.Context, req *pb.ListReposRequest) (*pb.ListReposResponse, error) {
	repos, err := s.visible(ctx, req.GetTenant(), "", "")
	if err != nil {
		return nil, err
	}
	res, v := &pb.ListReposResponse{}, s.a.cfg.Store.View()
	for _, r := range repos {
		res.Repos = append(res.Repos, repoMessage(v, r))
	}
	return res, nil
}

// UnlinkRepo removes a link.
func (s repoService) UnlinkRepo(ctx context.Context, req *pb.UnlinkRepoRequest) (*pb.UnlinkRepoResponse, error) {
	v := s.a.cfg.Store.View()
	link, err := s.unlink(ctx, req)
	if err != nil {
		return nil, err
	}
	res := &pb.UnlinkRepoResponse{Repo: repoMessage(v, link)}
	warning := s.a.cfg.Links.RemoveWebhook(ctx, link)
	if warning != "" {
		res.Warnings = []string{valid(warning)}
	}
	return res, nil
}

// unlink removes a link from the state and returns it. It does not call the forge, so that a preview can use it.
func (s repoService) unlink(ctx context.Context, req *pb.UnlinkRepoRequest) (*ci.Repo, error) {
	if req.GetRepo() == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "repo", "name the repository to unlink")
	}
	repos, err := s.visible(ctx, req.GetTenant(), req.GetRepo(), req.GetPath())
	if err != nil {
		return nil, err
	}
	if len(repos) > 1 {
		var choices []string
		for _, r := range repos {
			choices = append(choices, fmt.Sprintf("%s (tenant %s, ./%s)", r.ID, r.Tenant, r.Dir))
		}
		return nil, ci.FieldErrorf(ci.Invalid, "repo", "%s has several links; choose one by its id, --tenant or --path: %s", repos[0].Name, names(choices))
	}
	defer s.lock(repos[0])()
	return repos[0], s.a.propose(ctx, "", &state.UnlinkRepo{ID: repos[0].ID})
}

// ListDeliveries lists recent events and their outcomes.
func (s repoService) ListDeliveries(ctx context.Context, req *pb.ListDeliveriesRequest) (*pb.ListDeliveriesResponse, error) {
	limit, err := bounded(req.GetLimit(), 20, state.MaxKeptDeliveries+state.MaxPendingDeliveries)
	if err != nil {
		return nil, err
	}
	repos, err := s.visible(ctx, req.GetTenant(), req.GetRepo(), req.GetPath())
	if err != nil {
		return nil, err
	}
	v, byID := s.a.cfg.Store.View(), map[ci.RepoID]*ci.Repo{}
	var all []*ci.Delivery
	for _, r := range repos {
		byID[r.ID], all = r, append(all, v.Deliveries(r.ID)...)
	}
	slices.SortFunc(all, func(a, b *ci.Delivery) int { return cmp.Compare(b.Seq, a.Seq) })
	res := &pb.ListDeliveriesResponse{}
	for _, d := range all[:min(len(all), paging.Limit(ctx, limit))] {
		res.Deliveries = append(res.Deliveries, deliveryMessage(byID[d.Repo], d))
	}
	return res, nil
}

// RunRepo starts a workflow that the server reads from a repository.
func (s repoService) RunRepo(ctx context.Context, req *pb.RunRepoRequest) (*pb.SubmitRunResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	who := s.a.cfg.Caller(ctx)
	found, err := s.a.cfg.Triggers.Find(ctx, trigger.Lookup{
		Tenant: tenant.ID, URL: req.GetRepo(), Dir: req.GetPath(), Ref: req.GetRef(), Workflow: req.GetWorkflow(),
		LinkedOnly: req.GetLinkedOnly(), AllTenants: who.Tenant == "", Sender: who.Actor.Name,
	})
	if err != nil {
		return nil, err
	}
	run := found.Request
	var warnings spec.Problems
	file := &pb.SubmitRunRequest{File: found.File, WorkflowYaml: string(found.Text)}
	if run.Workflow, warnings, err = s.a.parse(file, found.Includes(ctx), found.Reusable(ctx)); err != nil {
		return nil, err
	}
	// A protected ref gives the run secrets that the file's own events may never get.
	if run.Trigger != nil && !run.Workflow.Dispatch {
		return nil, ci.FieldErrorf(ci.Conflict, "workflow", "cannot start %s: it does not list workflow_dispatch under on", found.File)
	}
	if req.GetCheckTriggers() && triggerfilter.ExcludesRef(run.Workflow, run.Source) {
		return nil, excludedRef(found.File, run.Source)
	}
	if run.Workflow, err = found.WithBuild(run.Workflow); err != nil {
		return nil, err
	}
	run.Actor, run.Key, run.Params, run.Only, run.Skip = who.Actor, req.GetIdempotencyKey(), req.GetParams(), req.GetOnly(), req.GetSkip()
	run.Environment = req.GetEnvironment()
	run.NoCache = req.GetNoCache()
	run.Labels = req.GetLabels()
	run.ExcludeUnsupported = req.GetLeaveOutUnsupported()
	return s.a.submit(ctx, found.File, warnings, run)
}

// valid makes a text from a forge fit for a message, whose strings must be UTF-8.
func valid(s string) string { return strings.ToValidUTF8(s, "?") }

func repoMessage(v *state.View, r *ci.Repo) *pb.Repo {
	m := &pb.Repo{
		Id: string(r.ID), Tenant: string(r.Tenant), Forge: cmp.Or(r.Forge, links.PlainGit), Name: r.Name, Url: r.URL, Path: r.Dir,
		DefaultBranch: valid(r.DefaultBranch), Protected: r.Protected, PollSeconds: r.Poll.Seconds(), WebhookUrl: r.Webhook,
		Ready: r.Ready, ReadError: valid(r.ReadError), ReportError: valid(r.ReportError), UnsentReports: int32(len(v.Reports(r.ID))),
		CreatedBy: r.CreatedBy.String(), CreatedAt: timestamppb.New(r.CreatedAt), Actions: r.Actions, LeaveOutUnsupported: r.LeaveOutUnsupported,
		ToolCache: r.ToolCache, LeaveOut: r.LeaveOut,
	}
	for _, t := range r.Upstreams {
		m.Upstreams = append(m.Upstreams, string(t))
	}
	for _, s := range r.Schedules {
		schedule := &pb.RepoSchedule{File: s.File, Name: s.Name, Cron: s.Cron, Timezone: s.Timezone}
		if next, ok := trigger.NextRun(r, s); ok {
			schedule.NextAt = timestamppb.New(next)
		}
		m.Schedules = append(m.Schedules, schedule)
	}
	return m
}

func deliveryMessage(r *ci.Repo, d *ci.Delivery) *pb.Delivery {
	m := &pb.Delivery{
		Id: d.ID, Repo: string(r.ID), RepoName: r.String(), Event: d.Event, Sender: d.Sender, Ref: valid(d.Ref), Sha: d.Commit,
		PullRequest: int32(d.PullRequest), ReceivedAt: timestamppb.New(d.At), Done: d.Done,
	}
	for _, line := range d.Outcome {
		m.Outcome = append(m.Outcome, valid(line))
	}
	if !d.Done {
		m.Outcome = []string{valid("waiting: " + cmp.Or(r.ReadError, "not processed yet"))}
	}
	for _, run := range d.Runs {
		m.Runs = append(m.Runs, string(run))
	}
	return m
}

// toolsOf returns nil for a setting that the request leaves out.
func toolsOf(setting *pb.ToolCacheSetting) *[]string {
	if setting == nil {
		return nil
	}
	return &setting.Tools
}

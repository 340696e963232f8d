package statuscmd

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/forges/clone"
	"github.com/slipway-ci/slipway/cmd/slipway/hosting/serviceview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/onboarding/project"
)

// runsRead is how many runs one query reads, and runsShown how many remain in a report about everything.
const runsRead, runsShown = 100, 10

// Scope selects what a report is about. The zero value is the working directory.
type Scope struct {
	Everything bool
	Service    string
}

// Report is the state of a repository's builds and services.
type Report struct {
	// Everything is set if the report is about all that the caller can see.
	Everything bool
	Clone      *clone.Clone // nil unless the report is about a work tree
	Links      []*pb.Repo
	Runs       []*pb.Run // those that give the state of each workflow and branch, and those of the current commit; newest first
	Blocked    []*pb.Run // with their steps; the caller can approve one of each
	Pipelines  []*pb.Pipeline
	Services   []*pb.Service
	Attention  []*pb.Attention
	// Failures are the passing builds without a release that Attention does not have, because their service does not exist yet.
	Failures []*pb.ReleaseFailure
	// Unstarted says why workflows of the current commit have no run.
	Unstarted []string
	// RateLimits are those of Links, or all that the caller can see.
	RateLimits []*pb.RateLimit
}

// Read collects a report. Outside of a repository and a service's directory, the working directory means everything.
func Read(ctx context.Context, env *cli.Env, cl *slipway.Client, scope Scope) (*Report, error) {
	r, named := &Report{Everything: scope.Everything}, scope.Service
	if scope == (Scope{}) {
		var err error
		if named, err = serviceview.DefaultService(ctx, ""); err != nil && !env.Quiet {
			fmt.Fprintln(env.Err, "warning:", err) // a broken file is a reason to ask for the status
		}
		r.Clone = clone.Here(ctx)
	}
	if r.Clone != nil {
		repos, err := slipway.Service(cl, slipwayv1connect.NewRepoServiceClient).ListRepos(ctx, &pb.ListReposRequest{Tenant: env.Tenant})
		if err != nil {
			return nil, err
		}
		r.Links = r.Clone.Links(repos.GetRepos())
	}
	promotions := slipway.Service(cl, slipwayv1connect.NewPromotionServiceClient)
	all, err := promotions.ListPipelines(ctx, &pb.ListPipelinesRequest{Tenant: env.Tenant, Service: scope.Service})
	if err != nil {
		return nil, err
	}
	if scope.Service != "" && len(all.GetPipelines()) == 0 {
		return nil, ci.Errorf(ci.NotFound, "there is no service %q; `slipway status --all` lists them", scope.Service)
	}
	directory, _ := filepath.Abs(".") // a directory without a name matches no service
	r.Pipelines = r.choosePipelines(all.GetPipelines(), named, directory)
	if r.Clone == nil && named == "" && len(r.Pipelines) == 0 {
		r.Everything, r.Pipelines = true, all.GetPipelines()
	}
	if err := r.readServices(ctx, env, cl); err != nil {
		return nil, err
	}
	for _, f := range all.GetFailures() {
		ours := slices.ContainsFunc(r.Links, func(link *pb.Repo) bool { return f.GetRepo() == withPath(link.GetName(), link) })
		if (ours || r.Everything) && !slices.ContainsFunc(r.Attention, func(a *pb.Attention) bool { return a.GetRun() == f.GetRun() }) {
			r.Failures = append(r.Failures, f)
		}
	}
	if err := r.readRuns(ctx, env, cl); err != nil {
		return nil, err
	}
	r.readRateLimits(ctx, cl)
	return r, r.readBlocked(ctx, env, cl)
}

// choosePipelines returns the services of the links, the named one, and the one that `slipway up` has named after the directory.
func (r *Report) choosePipelines(all []*pb.Pipeline, named, directory string) (chosen []*pb.Pipeline) {
	guessed := []string{project.Name(filepath.Base(directory))}
	if r.Clone != nil {
		guessed = append(guessed, project.Name(filepath.Base(r.Clone.Root)))
	}
	for _, p := range all {
		linked := slices.ContainsFunc(r.Links, func(link *pb.Repo) bool {
			return p.GetSource() == withPath(link.GetUrl(), link)
		})
		if r.Everything || linked || p.GetService() == named || named == "" && p.GetSource() == "" && slices.Contains(guessed, p.GetService()) {
			chosen = append(chosen, p)
		}
	}
	return chosen
}

// withPath adds a link's directory to a name of its repository, as the server does.
func withPath(name string, link *pb.Repo) string {
	return strings.TrimSuffix(name+" ("+link.GetPath()+")", " ()")
}

func (r *Report) has(service string) bool {
	return slices.ContainsFunc(r.Pipelines, func(p *pb.Pipeline) bool { return p.GetService() == service })
}

func (r *Report) readServices(ctx context.Context, env *cli.Env, cl *slipway.Client) error {
	if len(r.Pipelines) == 0 {
		return nil
	}
	only := ""
	if len(r.Pipelines) == 1 {
		only = r.Pipelines[0].GetService()
	}
	hosting := slipway.Service(cl, slipwayv1connect.NewHostingServiceClient)
	services, err := hosting.ListServices(ctx, &pb.ListServicesRequest{Tenant: env.Tenant, Sandboxes: true})
	if err != nil {
		return err
	}
	r.Services = slices.DeleteFunc(services.GetServices(), func(s *pb.Service) bool { return !r.has(s.GetName()) })
	overview := slipway.Service(cl, slipwayv1connect.NewOverviewServiceClient)
	attention, err := overview.ListAttention(ctx, &pb.ListAttentionRequest{Tenant: env.Tenant, Service: only})
	r.Attention = slices.DeleteFunc(attention.GetItems(), func(a *pb.Attention) bool { return !r.has(a.GetService()) })
	return err
}

// queries returns the searches for the runs of the current commit, the current branch and the default branches.
func (r *Report) queries() (queries []*pb.ListRunsRequest) {
	if r.Everything {
		return []*pb.ListRunsRequest{{}}
	}
	if r.Clone == nil {
		return nil
	}
	if r.Clone.Commit != "" {
		queries = append(queries, &pb.ListRunsRequest{Sha: r.Clone.Commit, CommitState: true})
	}
	add := func(repository string, branches ...string) {
		for _, branch := range branches {
			q := &pb.ListRunsRequest{Repository: repository, Branch: branch}
			if branch != "" && !slices.ContainsFunc(queries, func(other *pb.ListRunsRequest) bool { return proto.Equal(q, other) }) {
				queries = append(queries, q)
			}
		}
	}
	for _, link := range r.Links {
		add(ci.RepoName(ci.Source{Repo: link.GetUrl()}, nil), r.Clone.Branch, r.Clone.Upstream, link.GetDefaultBranch())
	}
	if len(r.Links) == 0 {
		add("", r.Clone.Branch)
	}
	return queries
}

func (r *Report) ownsRun(run *pb.Run) bool {
	switch {
	case r.Everything:
		return true
	case r.Clone == nil:
		return false
	case run.GetDirectory() != "" && len(r.Links) > 0 &&
		!slices.ContainsFunc(r.Links, func(link *pb.Repo) bool { return link.GetPath() == run.GetDirectory() }):
		return false
	case run.GetRepo() == "": // an upload
		return run.GetSha() != "" && run.GetSha() == r.Clone.Commit
	}
	return r.Clone.Has(run.GetRepo())
}

func (r *Report) readRuns(ctx context.Context, env *cli.Env, cl *slipway.Client) error {
	var runs []*pb.Run
	var states []*pb.BranchState
	for _, q := range r.queries() {
		q.Tenant, q.Limit, q.SkipArchive = env.Tenant, runsRead, true
		q.BranchStates = true
		res, err := cl.Runs().ListRuns(ctx, q)
		if err != nil {
			return err
		}
		states = append(states, res.GetBranchStates()...)
		r.Unstarted = append(r.Unstarted, res.GetCommitState().GetUnstarted()...)
		runs = append(runs, slices.DeleteFunc(res.GetRuns(), func(run *pb.Run) bool { return !r.ownsRun(run) || run.GetDebug() != nil })...)
	}
	if r.Clone == nil && !r.Everything {
		overview := slipway.Service(cl, slipwayv1connect.NewOverviewServiceClient)
		for _, p := range r.Pipelines {
			res, err := overview.GetServiceOverview(ctx, &pb.GetServiceOverviewRequest{Tenant: p.GetTenant(), Service: p.GetService()})
			if err != nil {
				return err
			}
			for _, build := range res.GetBuilds() {
				runs = append(runs, build.GetRun())
			}
		}
	}
	head := ""
	if r.Clone != nil {
		head = r.Clone.Commit
	}
	r.Runs = withBranchStates(latest(runs, head), states, head)
	if r.Everything {
		r.Runs = r.Runs[:min(len(r.Runs), runsShown)]
	}
	return nil
}

// latest keeps the newest run of each workflow and branch, and the newest of each workflow at the commit head.
// One push can start several files with one workflow name, and it keeps all of those.
// A manual run may have local changes or only some steps, so it never replaces another kind.
func latest(runs []*pb.Run, head string) (kept []*pb.Run) {
	slices.SortFunc(runs, func(a, b *pb.Run) int { return cmp.Compare(b.GetId(), a.GetId()) })
	newest := map[[5]string]*pb.Run{}
	for _, run := range slices.CompactFunc(runs, func(a, b *pb.Run) bool { return a.GetId() == b.GetId() }) {
		keep, manual := false, run.GetEvent() == string(ci.OnDispatch)
		places := []string{run.GetBranch()}
		if head != "" && run.GetSha() == head {
			places = append(places, run.GetBranch()+" at HEAD")
		}
		for _, place := range places {
			workflow := cmp.Or(run.GetWorkflowKey(), run.GetDirectory()+"/"+run.GetWorkflow())
			key := [5]string{run.GetTenant(), run.GetChange().GetRepository(), workflow, place, strconv.FormatBool(manual)}
			first := cmp.Or(newest[key], run)
			newest[key] = first
			pushed := run.GetEvent() == string(ci.OnPush) && first.GetEvent() == run.GetEvent() && first.GetSha() == run.GetSha()
			keep = keep || first == run || pushed
		}
		if keep {
			kept = append(kept, run)
		}
	}
	return kept
}

// withBranchStates replaces the finished runs of a workflow on a branch by those that decide its state there, which the
// server has chosen. The runs of the commit head and of local changes stay.
func withBranchStates(runs []*pb.Run, states []*pb.BranchState, head string) (shown []*pb.Run) {
	for _, run := range runs {
		i := slices.IndexFunc(states, func(s *pb.BranchState) bool {
			return s.GetTenant() == run.GetTenant() && s.GetWorkflowKey() == run.GetWorkflowKey() && s.GetBranch() == run.GetBranch()
		})
		atHead := head != "" && run.GetSha() == head
		if i < 0 || atHead || run.GetDirty() || run.GetFinishedAt() == nil {
			shown = append(shown, run)
		}
		if i >= 0 {
			shown = append(shown, states[i].GetRun(), states[i].GetFailure())
		}
	}
	shown = slices.DeleteFunc(shown, func(run *pb.Run) bool { return run == nil })
	slices.SortStableFunc(shown, func(a, b *pb.Run) int { return cmp.Compare(b.GetId(), a.GetId()) })
	return slices.CompactFunc(shown, func(a, b *pb.Run) bool { return a.GetId() == b.GetId() })
}

func (r *Report) readBlocked(ctx context.Context, env *cli.Env, cl *slipway.Client) error {
	home, err := slipway.Service(cl, slipwayv1connect.NewDashboardServiceClient).GetHome(ctx, &pb.GetHomeRequest{})
	if err != nil {
		return err
	}
	for _, row := range home.GetBlocked() {
		shown := slices.ContainsFunc(r.Runs, func(run *pb.Run) bool { return run.GetId() == row.GetId() })
		if !shown && (!r.ownsRun(row) || env.Tenant != "" && row.GetTenant() != env.Tenant) {
			continue
		}
		run, _, err := runview.GetRun(ctx, cl, row.GetId())
		if err != nil {
			return err
		}
		r.Blocked = append(r.Blocked, run)
	}
	return nil
}

// MarshalJSON renders the API's messages as every other command does. No list is null.
func (r *Report) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{
		"everything": r.Everything, "clone": r.Clone, "links": messages[*pb.Repo](r.Links),
		"runs": messages[*pb.Run](r.Runs), "blocked_runs": messages[*pb.Run](r.Blocked),
		"pipelines": messages[*pb.Pipeline](r.Pipelines), "services": messages[*pb.Service](r.Services),
		"attention": messages[*pb.Attention](r.Attention), "release_failures": messages[*pb.ReleaseFailure](r.Failures),
		"unstarted": append([]string{}, r.Unstarted...), "rate_limits": messages[*pb.RateLimit](r.RateLimits),
	})
}

type messages[T proto.Message] []T

func (list messages[T]) MarshalJSON() ([]byte, error) {
	raw := []json.RawMessage{}
	for _, m := range list {
		text, err := cli.ToJSON(m)
		if err != nil {
			return nil, err
		}
		raw = append(raw, text)
	}
	return json.Marshal(raw)
}

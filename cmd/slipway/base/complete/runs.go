package complete

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// recentRuns is how many runs are offered.
const recentRuns = 50

func (r *request) recent() []*pb.Run {
	res, _ := r.cl.Runs().ListRuns(r.ctx, &pb.ListRunsRequest{Tenant: r.env.Tenant, Limit: recentRuns, SkipArchive: true})
	return res.GetRuns()
}

// runs offers short IDs. It offers a run's other names once the user has begun to type one.
var runs = remote(func(r *request) []string {
	recent := r.recent()
	describe := func(run *pb.Run) string { return runview.Name(run) + " " + run.GetState() + " " + runview.Subject(run) }
	candidates := each(recent, func(run *pb.Run) string { return runview.ShortID(run.GetId()) }, describe)
	if r.typed != "" {
		candidates = append(candidates, each(recent, (*pb.Run).GetId, describe)...)
		for _, run := range recent {
			if run.GetNumber() != 0 {
				candidates = append(candidates, runview.Name(run)+"\t"+run.GetState()+" "+runview.Subject(run))
			}
		}
	}
	if len(recent) > 0 {
		candidates = append(candidates, runview.Latest+"\tthe newest run", "HEAD\tthe run of the current commit")
	}
	return candidates
})

// run returns the run with a name, or nil.
func (r *request) run(name string) *pb.Run {
	id, err := runview.Resolve(r.ctx, &cli.Env{Tenant: r.env.Tenant, Quiet: true}, r.cl, name, runview.ToRead)
	if err != nil {
		return nil
	}
	run, _, _ := runview.GetRun(r.ctx, r.cl, id)
	return run
}

// runsOrSteps completes RUN[/STEP].
var runsOrSteps = remote(func(r *request) []string {
	name, _, hasStep := strings.Cut(r.typed, "/")
	if !hasStep {
		return runs(r)
	}
	return each(r.run(name).GetSteps(), func(s *pb.Step) string { return name + "/" + s.GetId() }, (*pb.Step).GetState)
})

// runsThenSteps completes RUN/STEP. It ends a run with a slash, so that the next Tab offers its steps.
func runsThenSteps(r *request) []string {
	candidates := runsOrSteps(r)
	if !strings.Contains(r.typed, "/") {
		r.directive |= cobra.ShellCompDirectiveNoSpace
		for i, c := range candidates {
			candidates[i] = strings.Replace(c, "\t", "/\t", 1)
		}
	}
	return candidates
}

// steps offers the steps of the run in the first argument.
var steps = remote(func(r *request) []string {
	return each(r.run(runview.RunArg(r.args)).GetSteps(), (*pb.Step).GetId, (*pb.Step).GetState)
})

var artifacts = remote(func(r *request) []string {
	ref, err := runview.ParseRef(runview.RunArg(r.args))
	if err != nil {
		return nil
	}
	res, _ := r.cl.Runs().ListArtifacts(r.ctx, &pb.ListArtifactsRequest{Run: r.run(ref.Run).GetId(), Step: ref.Step})
	return each(res.GetArtifacts(), (*pb.Artifact).GetPath)
})

var workflows = remote(func(r *request) []string { return each(r.recent(), (*pb.Run).GetWorkflow) })

var branches = all(
	func(r *request) []string {
		list, _ := worktree.Git(r.ctx, ".", "for-each-ref", "--format=%(refname:lstrip=2)", "refs/heads")
		return strings.Fields(list)
	},
	remote(func(r *request) []string { return each(r.recent(), (*pb.Run).GetBranch) }),
)

func commits(r *request) []string {
	list, err := worktree.Git(r.ctx, ".", "log", "--no-show-signature", "-20", "--abbrev=8", "--format=%h%x09%s")
	if err != nil {
		return nil
	}
	return append([]string{"HEAD"}, strings.Split(list, "\n")...)
}

// workflowFiles offers the workflows of the work tree.
func workflowFiles(r *request) (names []string) {
	root, _ := worktree.Git(r.ctx, ".", "rev-parse", "--show-toplevel") // else the working directory
	entries, _ := os.ReadDir(filepath.Join(root, ".slipway"))
	for _, e := range entries {
		if ext := filepath.Ext(e.Name()); (ext == ".yaml" || ext == ".yml") && e.Name() != "service.yaml" {
			names = append(names, strings.TrimSuffix(e.Name(), ext))
		}
	}
	return names
}

var repos = remote(func(r *request) []string {
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewRepoServiceClient).ListRepos(r.ctx, &pb.ListReposRequest{Tenant: r.env.Tenant})
	if r.cmd.Name() == "run" { // its --repo is a URL
		return each(res.GetRepos(), (*pb.Repo).GetUrl)
	}
	return each(res.GetRepos(), (*pb.Repo).GetName)
})

var pullRequests = remote(func(r *request) []string {
	merges := slipway.Service(r.cl, slipwayv1connect.NewMergeServiceClient)
	res, _ := merges.ListPullRequests(r.ctx, &pb.ListPullRequestsRequest{Tenant: r.env.Tenant})
	name := func(p *pb.PullRequest) string { return fmt.Sprintf("%s#%d", p.GetRepo(), p.GetNumber()) }
	return each(res.GetPullRequests(), name, (*pb.PullRequest).GetTitle)
})

var forges = remote(func(r *request) []string {
	res, _ := slipway.Service(r.cl, slipwayv1connect.NewForgeServiceClient).ListForges(r.ctx, &pb.ListForgesRequest{})
	return each(res.GetForges(), (*pb.Forge).GetName, (*pb.Forge).GetUrl)
})

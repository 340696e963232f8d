//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// TestE2ETryMatchesPullRequests generates native and GitHub Actions workflows with random triggers, filters and
// conditions, and a random change. `slipway try` must run the jobs that a real pull request of that tree and the
// push of its branch run on Gitea, with the same results.
//
//test:suite e2e chaos
//test:once
//test:long
func TestE2ETryMatchesPullRequests(t *testing.T) {
	rounds := 10
	if testkit.Full() {
		rounds = 100
	}
	gitea, f := giteatest.Start(t, giteatest.Options{}), startFleet(t, noDocker())
	f.addForge(gitea.Config())
	// A job for another runner fails as soon as its condition is true.
	f.must("actions", "runner", "set", "unused", "--image", busybox)
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	events := map[string]int{}
	for round := range rounds {
		p := &project{t: t, f: f, host: gitea, repo: gitea.CreateRepo(t, fmt.Sprint("app", round))}
		p.url, p.work = gitea.URL+"/"+p.repo, forgetest.NewClone(t, gitea.GitURL(p.repo, forgetest.Writer))
		events[compareTry(p, random, round)]++
	}
	t.Logf("rounds by event: %v", events)
	if testkit.Full() && len(events) < 3 {
		t.Error("the test proves too little: it needs a pull request, a push and neither")
	}
}

var triedFiles = []string{"README.md", "manual/guide.md", "src/main.c", "src/lib/util.c", "web/app.ts"}

// randomWorkflows returns up to five files. Some rounds have no trigger for pull requests, so that a push decides.
func randomWorkflows(random *rand.Rand, round int) map[string]string {
	files := map[string]string{}
	for i := range 1 + random.IntN(5) {
		name, isActions := fmt.Sprintf("w%d-%d", round, i), random.IntN(2) == 0
		var events []string
		if random.IntN(4) > 0 {
			events = append(events, "push: "+randomFilters(random, isActions, "push"))
		}
		if round%3 != 2 && random.IntN(3) > 0 {
			events = append(events, "pull_request: "+randomFilters(random, isActions, "pull_request"))
		}
		if len(events) == 0 || random.IntN(4) == 0 {
			events = append(events, `schedule: [{ cron: "0 0 1 1 *" }]`)
		}
		text := fmt.Sprintf("name: %s\non: { %s }\n", name, strings.Join(events, ", "))
		if isActions {
			files[".github/workflows/"+name+".yml"] = text + randomJobs(random)
		} else {
			files[".slipway/"+name+".yaml"] = text + randomSteps(random)
		}
	}
	return files
}

func randomJobs(random *rand.Rand) string {
	conditions := []string{
		"true", "false", "github.event_name == 'push'", "github.event_name == 'pull_request'", "github.ref == 'refs/heads/main'", "always()",
		"github.event_name == 'push' || github.event.pull_request.head.repo.full_name != github.repository", "github.base_ref == 'main'",
	}
	text := "jobs:\n"
	for i := range 1 + random.IntN(3) {
		text += fmt.Sprintf("  j%d: { needs: %s, if: %q, runs-on: no-such-runner, steps: [run: exit 0] }\n", i, randomNeeds(random, i), pickOne(random, conditions))
	}
	return text
}

func randomSteps(random *rand.Rand) string {
	conditions := []string{"", "", `run.event == "push"`, `run.event == "pull_request"`, `ref.branch == "main"`, `pr.base == "main"`}
	scripts := []string{"exit 0", "exit 0", "exit 0", "exit 0", "exit 1", `test "$SLIPWAY_EVENT" = push`, `test "$SLIPWAY_EVENT" = pull_request`}
	text := "defaults: { executor: process, timeout: 1m }\nsteps:\n"
	for i := range 1 + random.IntN(3) {
		condition := pickOne(random, conditions)
		if condition != "" {
			condition = fmt.Sprintf(", if: %q", condition)
		}
		text += fmt.Sprintf("  - { id: j%d, needs: %s, checkout: false, run: %q%s }\n", i, randomNeeds(random, i), pickOne(random, scripts), condition)
	}
	return text
}

func randomNeeds(random *rand.Rand, job int) string {
	if job == 0 || random.IntN(2) == 0 {
		return "[]"
	}
	return fmt.Sprintf("[j%d]", random.IntN(job))
}

// finishedRun has what compareTry reads of a run.
type finishedRun struct {
	Workflow string
	Steps    []struct{ ID, State string }
}

// resultsOf lists each result that a job has had in some runs, once.
func resultsOf(runs []finishedRun) (results []string) {
	for _, run := range runs {
		for _, s := range run.Steps {
			if s.State == "passed" || s.State == "failed" {
				results = append(results, run.Workflow+"/"+s.ID+" "+s.State)
			}
		}
	}
	return slices.Compact(slices.Sorted(slices.Values(results)))
}

func randomFilters(random *rand.Rand, isActions bool, event string) string {
	branches := []string{"", "", "branches: [main]", `branches: ["release/*"]`, `branches: ["**", "!main"]`, `branches: ["*-*"]`}
	paths := []string{"", "", `paths: ["src/**"]`, `paths: ["**/*.md"]`, `paths: ["src/**", "!src/lib/**"]`, `paths: [web/app.ts]`}
	var others []string
	if isActions {
		branches = append(branches, "branches-ignore: [main]")
		paths = append(paths, `paths-ignore: ["**.md"]`, `paths-ignore: ["src/**", "web/**"]`)
		others = []string{`tags: ["v*"]`}
	}
	if event == "pull_request" {
		others = []string{"types: [opened]", "types: [synchronize]", "types: [reopened, ready_for_review]"}
	}
	filters := []string{pickOne(random, branches), pickOne(random, paths), pickOne(random, append(others, "", "", "", ""))}
	return "{ " + strings.Join(slices.DeleteFunc(filters, func(f string) bool { return f == "" }), ", ") + " }"
}

// compareTry compares one try with a real pull request, and returns the event that decided.
func compareTry(p *project, random *rand.Rand, round int) string {
	t, f := p.t, p.f
	files := randomWorkflows(random, round)
	for _, name := range triedFiles {
		files[name] = "one\n"
	}
	p.push("main", files)
	f.must("repo", "link", p.url, "--actions")
	defer f.must("repo", "unlink", p.url, "--yes")

	// The developer is on the default branch or another, and has committed some of the changes.
	clone := &repo{f, f.path(path.Base(p.repo))}
	p.work.Git("clone", "--quiet", p.host.GitURL(p.repo, forgetest.Writer), clone.dir)
	clone.git("switch", "--quiet", "--force-create", pickOne(random, []string{"main", "release/1", "topic"}))
	if random.IntN(2) == 0 {
		clone.commit(map[string]string{pickOne(random, triedFiles): "two\n"})
	}
	clone.write(map[string]string{pickOne(random, append(triedFiles, "src/new.c", "NOTES.md")): "three\n"})
	var tried struct {
		Result, Event string
		Runs          []finishedRun
	}
	f.in(clone.dir, "try", "-o", "json").decode(t, &tried)

	commit := clone.commit(nil)
	clone.git("push", "--quiet", "origin", "HEAD:refs/heads/"+ci.TryBranch)
	number := p.host.OpenPullRequest(t, p.repo, forgetest.Writer, p.repo, ci.TryBranch, "Change")
	poll(t, "the server has handled the push and the pull request", func() bool {
		type head struct{ Ref string }
		var list struct {
			CommitState struct{ Heads []head } `json:"commit_state"`
		}
		err := f.api().call("RunService/ListRuns", map[string]any{"sha": commit, "commit_state": true}, &list)
		heads := list.CommitState.Heads
		return err == nil && slices.Contains(heads, head{ci.PullRef(number)}) && slices.Contains(heads, head{"refs/heads/" + ci.TryBranch})
	})
	var actual []finishedRun
	for _, run := range p.runs(commit) {
		var finished finishedRun
		f.do("runs", "watch", run.ID, "-o", "json").decode(t, &finished)
		actual = append(actual, finished)
	}
	got, want := resultsOf(tried.Runs), resultsOf(actual)
	fails := slices.ContainsFunc(want, func(result string) bool { return strings.HasSuffix(result, "failed") })
	if !slices.Equal(got, want) || fails != (tried.Result == "failed") {
		t.Fatalf("the try has %s with %q, and Gitea has %q, after changes of\n%s\n%s", tried.Result, got, want, clone.git("diff", "--name-only", "origin/main"), files)
	}
	return tried.Event
}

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

// TestE2ETryMatchesPullRequests generates native and GitHub Actions workflows with random triggers and filters, and a
// random change. `slipway try` must start what a real pull request of that tree and the push of its
// branch start on Gitea, each workflow once.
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
	// Its jobs fail at once, as do the native steps: only the selection counts.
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
			files[".github/workflows/"+name+".yml"] = text + "jobs: { test: { runs-on: no-such-runner, steps: [run: exit 0] } }\n"
		} else {
			files[".slipway/"+name+".yaml"] = text + "steps: [{ id: test, executor: process, checkout: false, timeout: 1m, run: exit 0 }]\n"
		}
	}
	return files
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
	var tried tryJSON
	f.in(clone.dir, "try", "-o", "json").decode(t, &tried)
	var got []string
	for _, run := range tried.Runs {
		got = append(got, run.Workflow+" "+run.Event)
	}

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
	started := map[string][]string{}
	for _, run := range p.runs(commit) {
		started[run.Event] = append(started[run.Event], run.Workflow+" "+run.Event)
	}
	want := started["pull_request"]
	for _, pushed := range started["push"] {
		if !slices.Contains(want, strings.Replace(pushed, " push", " pull_request", 1)) {
			want = append(want, pushed)
		}
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Fatalf("the try has started %q, and Gitea %q, after changes of\n%s\n%s", got, started, clone.git("diff", "--name-only", "origin/main"), files)
	}
	return tried.Event
}

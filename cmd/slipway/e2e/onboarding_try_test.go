//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// tryJSON is the output of `slipway try -o json`.
type tryJSON struct {
	Result, Event string
	Generated     bool
	Runs          []struct {
		ID, Workflow, Event, SHA, Trust string
		Steps                           []struct {
			ID, State string
			Excerpt   *struct{ Lines []struct{ Text string } }
		}
	}
	LeftOut []struct{ File, Job, Reason string } `json:"left_out"`
}

func (r tryJSON) leftOut() (names []string) {
	for _, o := range r.LeftOut {
		names = append(names, strings.TrimSpace(o.File+" "+o.Job))
	}
	slices.Sort(names)
	return names
}

// try runs `slipway try -o json` in a repository, and returns its result and all that it has logged.
func (r *repo) try(t *testing.T, code int, args ...string) (tried tryJSON, log string) {
	t.Helper()
	res := r.f.in(r.dir, append([]string{"try", "-o", "json"}, args...)...).want(t, code)
	res.decode(t, &tried)
	return tried, res.stderr
}

// TestE2ETry tries work trees on a running fleet.
func TestE2ETry(t *testing.T) {
	t.Parallel()
	f := startActionsFleet(t, withFlags("--no-private-engines"))
	for name, test := range map[string]func(*testing.T, *actionsFleet){
		"actions":    tryLeavesOutJobs,
		"native":     tryLeavesOutSteps,
		"repository": localRunHasItsRepository,
		"failures":   tryShowsEachFailure,
		"nothing":    tryOfNothingFails,
		"bare run":   bareRunHonorsTriggers,
		"monorepo":   tryCoversProjectsBelow,
		"link":       tryOfALinkedRepository,
		"events":     tryRunsBothEvents,
		"selection":  trySelects,
		"secrets":    tryHasOnlyNamedSecrets,
		"files":      tryServesItsFiles,
	} {
		t.Run(name, func(t *testing.T) { test(t, f.inSubtest(t)) })
	}
}

const deployScript = `echo "deployed $((6 * 7))"`

func tryLeavesOutJobs(t *testing.T, f *actionsFleet) {
	const job, deploy = "runs-on: ubuntu-latest", "steps: [run: '" + deployScript + "']"
	code := f.newRepo(map[string]string{
		".github/workflows/ci.yml": `on: { push: { branches: [main] }, pull_request: {} }
concurrency: { group: ci, cancel-in-progress: true }
jobs:
  test:
    if: github.event.pull_request.head.repo.full_name == github.repository
    ` + job + `
    steps: [run: 'echo "$GITHUB_EVENT_NAME $GITHUB_REF from $GITHUB_HEAD_REF to $GITHUB_BASE_REF"']
  mac: { runs-on: macos-15, ` + deploy + ` }
  scan: { ` + job + `, steps: [uses: github/codeql-action/analyze@v3] }
  release: { needs: test, if: "github.ref == 'refs/heads/main'", ` + job + `, ` + deploy + ` }
  preview: { needs: test, environment: preview, ` + job + `, ` + deploy + ` }
  smoke: { needs: preview, if: always(), ` + job + `, ` + deploy + ` }
`,
		".github/workflows/push.yml":    "on: push\njobs: { a: { uses: ./.github/workflows/called.yml } }",
		".github/workflows/called.yml":  "on: workflow_call\njobs: { a: { " + job + ", steps: [run: 'echo called for $GITHUB_REF'] } }",
		".github/workflows/release.yml": `on: { push: { tags: ["v*"] }, workflow_dispatch: {} }` + "\njobs: { a: { " + job + ", " + deploy + " } }",
	})
	tried, log := code.try(t, 10)
	want := []string{"ci.yml mac", "ci.yml preview", "ci.yml release", "ci.yml scan", "ci.yml smoke", "release.yml"}
	got := strings.Split(strings.ReplaceAll(strings.Join(tried.leftOut(), ","), ".github/workflows/", ""), ",")
	if !slices.Equal(got, want) || strings.Contains(log, "deployed 42") || !strings.Contains(log, "pull_request refs/pull/0/merge from slipway-try to main") {
		t.Errorf("the try has left out %q, want %q:\n%s", got, want, log)
	}
	if !strings.Contains(log, "called for refs/heads/slipway-try") {
		t.Errorf("a pull request also gets the runs of its push:\n%s", log)
	}

	// This idiom avoids a second run for a branch of the same repository.
	code.write(map[string]string{".github/workflows/ci.yml": "on: [push, pull_request]\njobs: { a: { if: \"github.event_name == 'push'\", " + job + ", steps: [run: exit 0] } }"})
	tried, log = code.try(t, 0)
	if tried.Event != "push" || len(tried.Runs) != 2 {
		t.Errorf("want both workflows for a push: %+v\n%s", tried, log)
	}
}

func tryCoversProjectsBelow(t *testing.T, f *actionsFleet) {
	workflow := func(script string) string {
		return "on: pull_request\nsteps: [{ executor: process, timeout: 1m, run: " + script + " }]"
	}
	code := f.newRepo(map[string]string{
		"services/a/.slipway/ci.yaml": workflow("sh services/a/test.sh"), "services/a/test.sh": "exit 0",
		"services/b/.slipway/ci.yaml": workflow("sh services/b/test.sh"), "services/b/test.sh": "exit 0",
	})
	tried, log := code.try(t, 0)
	if len(tried.Runs) != 2 {
		t.Errorf("without a change, both projects must run:\n%s", log)
	}
	code.write(map[string]string{"services/b/test.sh": "exit 1"})
	f.in(code.dir, "try").want(t, 1, "services/b/.slipway/ci.yaml: failed", "services/a/.slipway/ci.yaml: no file changed")
	f.in(code.dir+"/services/a", "try").want(t, 2, "no file changed in services/a")
}

func tryLeavesOutSteps(t *testing.T, f *actionsFleet) {
	code := f.newRepo(map[string]string{".slipway/ci.yaml": `on: { pull_request: {} }
defaults: { executor: process, timeout: 1m }
steps:
  - { id: test, run: 'echo "$SLIPWAY_EVENT $SLIPWAY_PR from $SLIPWAY_BRANCH to $SLIPWAY_BASE_BRANCH"' }
  - { id: release, needs: [test], if: ref.branch == "main" || run.event != "pull_request", run: '` + deployScript + `' }
  - { id: approve, needs: [test], block: Deploy? }
  - { id: deploy, needs: [approve], run: '` + deployScript + `' }
  - { id: announce, needs: [deploy], run: '` + deployScript + `' }
`})
	tried, log := code.try(t, 0)
	if len(tried.LeftOut) != 4 || strings.Contains(log, "deployed 42") || !strings.Contains(log, "pull_request 0 from slipway-try to main") {
		t.Errorf("the try has left out %q:\n%s", tried.leftOut(), log)
	}
	f.in(code.dir, "logs", "HEAD").want(t, 5)
	err := f.api().call("WorkflowService/RepeatRun", map[string]any{"run": tried.Runs[0].ID}, new(any))
	if err == nil {
		t.Error("a try was repeated as a manual run")
	}

	code.write(map[string]string{"more.yaml": "steps: [{ id: approve, block: Deploy? }]", ".slipway/ci.yaml": `on: { pull_request: {} }
defaults: { executor: process, timeout: 1m }
steps:
  - { id: plan, run: slipway step upload more.yaml }
  - { id: deploy, run: '` + deployScript + `' }
`})
	_, log = code.try(t, 1)
	if !strings.Contains(log, "cannot add step approve") || strings.Contains(log, "deployed 42") {
		t.Errorf("an uploaded approval must stop the try:\n%s", log)
	}
}

// localRunHasItsRepository checks the repository of both kinds of workflow, with a try and with --local.
func localRunHasItsRepository(t *testing.T, f *actionsFleet) {
	const describe = `echo "has $(cat version) after $(git log -1 --format=%s HEAD^), $(git describe --tags --abbrev=0), changes [$(git status --porcelain)] as $(git rev-parse HEAD)"`
	f.publish("acme/rules", map[string]string{"rule": "rule 42"})
	const clone = `git clone -q "http://x-access-token:${{ github.token }}@slipway.localhost/`
	code := f.newRepo(map[string]string{
		"version":           "committed",
		".slipway/own.yaml": "on: pull_request\nsteps:\n  - executor: process\n    timeout: 1m\n    run: |\n      " + describe + "\n      test $SLIPWAY_SHA = $(git rev-parse HEAD)\n      git remote get-url origin\n",
		".github/workflows/job.yml": `on: pull_request
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - run: |
          ` + clone + `$GITHUB_REPOSITORY" .
          ` + describe + `
          test $GITHUB_SHA = $(git rev-parse HEAD)
          ` + clone + `acme/rules.git"; cat rules/rule
`,
	})
	var settings struct{ Host string }
	f.must("actions", "show", "-o", "json").decode(t, &settings)
	code.git("remote", "add", "origin", settings.Host+"/acme/shop.git")
	code.git("tag", "v1")
	code.git("commit", "--quiet", "--allow-empty", "-m", "Second")
	code.write(map[string]string{"version": "uncommitted"})

	tried, log := code.try(t, 0)
	want := "has uncommitted after Second, v1, changes [] as " + tried.Runs[0].SHA
	if strings.Count(log, want) != 2 || !strings.Contains(log, "rule 42") || !strings.Contains(log, "/acme/shop.git") {
		t.Errorf("want %q from both workflows, the origin and the second repository:\n%s", want, log)
	}
	f.in(code.dir, "run", "own", "--local", "--follow").want(t, 0, want, "/acme/shop.git")
	f.in(code.dir, "run", "job", "--local", "--follow").want(t, 0, want, "rule 42")
	f.in(code.dir, "logs", "HEAD").want(t, 5)
}

func tryShowsEachFailure(t *testing.T, f *actionsFleet) {
	code := f.newRepo(map[string]string{
		".slipway/ci.yaml": `on: pull_request
steps: [{ id: test, matrix: { n: [1, 2, 3, 4, 5] }, executor: process, timeout: 1m, run: 'echo "error: case $MATRIX_N"; exit 1' }]
`,
		".slipway/good.yaml": "on: pull_request\nsteps: [{ executor: process, timeout: 1m, run: exit 0 }]",
	})
	res := f.in(code.dir, "try", "--quiet").want(t, 1, ".slipway/good.yaml: passed", ".slipway/ci.yaml: failed", "the try has failed")
	for n := 1; n <= 5; n++ {
		res.want(t, 1, fmt.Sprint("error: case ", n))
	}
	code.write(map[string]string{".slipway/ci.yaml": "on: pull_request\nsteps: 5"})
	f.in(code.dir, "try").want(t, 7, ".slipway/good.yaml: passed", "ci.yaml:2:")
}

func tryOfNothingFails(t *testing.T, f *actionsFleet) {
	code := f.newRepo(map[string]string{
		".slipway/ci.yaml": "on: { pull_request: { paths: [src/**] } }\nsteps: [{ executor: process, timeout: 1m, run: exit 0 }]",
		"src/main.c":       "",
	})
	code.try(t, 0) // without a change, no filter applies
	code.write(map[string]string{"README.md": "new"})
	f.in(code.dir, "try").want(t, 2, "no changed file matches the path filter", "nothing ran")
	f.in(f.newRepo(map[string]string{"README.md": "new"}).dir, "try").want(t, 2, "no tests were found")
	f.in(code.dir, "try", "ci").want(t, 0, "the try has passed")
	f.in(t.TempDir(), "try").want(t, 2, "git init")
}

// tryOfALinkedRepository checks that a try sets no status, and that local changes do not make a fork's commit trusted.
func tryOfALinkedRepository(t *testing.T, f *actionsFleet) {
	github := githubtest.Start(t, githubtest.App)
	p := newProject(t, f.fleet, github, github.Config())
	base := p.push("main", map[string]string{".slipway/ci.yaml": "on: pull_request\nsteps: [{ image: " + busybox + ", timeout: 1m, run: exit 0 }]"})
	clone := &repo{f.fleet, p.work.Dir}
	clone.git("config", "remote.origin.url", github.GitURL(p.repo, forgetest.Writer))
	tried, _ := clone.try(t, 0)
	run := tried.Runs[0]
	if run.Trust != "member" || run.SHA == base || len(github.Statuses(t, p.repo, base))+len(github.Statuses(t, p.repo, run.SHA)) > 0 {
		t.Errorf("want a member's run of its own commit, and no status: %+v", run)
	}
	shown := f.must("runs", "show", run.ID, "-o", "json").stdout
	if strings.Contains(shown, github.Token(forgetest.Writer)) {
		t.Errorf("the run has the origin's login: %s", shown)
	}

	fork := github.Fork(t, p.repo, forgetest.Reader)
	head := p.work.Commit("Change", map[string]string{"file": "of the fork"})
	clone.git("push", "--quiet", github.GitURL(fork, forgetest.Reader), "HEAD:refs/heads/change")
	github.OpenPullRequest(t, p.repo, forgetest.Reader, fork, "change", "Change")
	p.awaitStatus(head, "ci (pull_request)", "pending")
	clone.write(map[string]string{"file": "of the reviewer"})
	var local struct{ Trust string }
	f.in(clone.dir, "run", "--local", "-o", "json").decode(t, &local)
	f.in(clone.dir, "try", "-o", "json").decode(t, &tried)
	if local.Trust != "untrusted" || tried.Runs[0].Trust != "untrusted" {
		t.Errorf("on a fork's commit, a local run is %s and a try %s", local.Trust, tried.Runs[0].Trust)
	}

	// The fork moves on, and the reviewer has a commit on top of its earlier one.
	next := p.work.Commit("Change again", map[string]string{"file": "of the fork, later"})
	clone.git("push", "--quiet", github.GitURL(fork, forgetest.Reader), "HEAD:refs/heads/change")
	p.awaitStatus(next, "ci (pull_request)", "pending")
	clone.git("switch", "--quiet", "--create", "review", head)
	clone.git("update-ref", "refs/remotes/origin/main", base)
	clone.commit(map[string]string{"review": "of the reviewer"})
	f.in(clone.dir, "run", "--local", "-o", "json").decode(t, &local)
	f.in(clone.dir, "try", "-o", "json").decode(t, &tried)
	if local.Trust != "untrusted" || tried.Runs[0].Trust != "untrusted" {
		t.Errorf("after a fork's earlier commit, a local run is %s and a try %s", local.Trust, tried.Runs[0].Trust)
	}
	clone.git("switch", "--quiet", "--create", "own", base)
	clone.commit(map[string]string{"own": "of the reviewer"})
	tried, _ = clone.try(t, 0)
	if tried.Runs[0].Trust != "member" {
		t.Errorf("the try of the reviewer's own branch is %s", tried.Runs[0].Trust)
	}
}

func bareRunHonorsTriggers(t *testing.T, f *actionsFleet) {
	code := f.newRepo(map[string]string{".slipway/release.yaml": "on: { tag: {} }\nsteps: [{ executor: process, timeout: 1m, run: '" + deployScript + "' }]"})
	for _, flags := range [][]string{nil, {"--local"}, {"--repo", code.dir, "--ref", "main"}} {
		f.in(code.dir, append([]string{"run", "--follow"}, flags...)...).want(t, 2, "are not for main")
		f.in(code.dir, append([]string{"run", "release", "--follow"}, flags...)...).want(t, 0, "deployed 42")
	}
	code.git("tag", "v1")
	f.in(code.dir, "run", "--ref", "v1", "--follow").want(t, 0, "deployed 42")
}

// leaveToTry stops the fleet, and makes its data that of `slipway try`. The end of the test still cleans up after it.
func (f *fleet) leaveToTry() {
	f.t.Helper()
	f.stop()
	err := os.Symlink(f.path("data"), f.path("state/slipway/dev"))
	if err != nil {
		f.t.Fatal(err)
	}
}

// tryAsUser returns a command that runs a script in the project as the user of withoutRoot, who has no cluster.
func (r *repo) tryAsUser(script string) *exec.Cmd {
	f := r.f
	cmd := exec.Command("sh", "-ec", "chown -R 65534:65534 .; exec "+asUser+`sh -ec "$0"`, "git init -q -b main; exec "+script)
	cmd.Dir, cmd.Env = r.dir, f.environ(append(f.env, "PATH="+f.path("bin")+":"+os.Getenv("PATH"), "NO_COLOR=1")...)
	return cmd
}

// TestE2ETryWithoutCluster runs the README's first command as an ordinary user, on a machine without a fleet.
func TestE2ETryWithoutCluster(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, busybox)
	f := startFleet(t, withoutRoot)
	f.leaveToTry()
	project := &repo{f, f.path("my-project")}
	try := project.tryAsUser
	nothingRuns := func() {
		t.Helper()
		f.eventually("no process or container is left", func() bool { return len(f.allProcesses())+len(f.containers()) == 0 })
	}
	workflow := "on: pull_request\nsteps:\n  - image: " + busybox + "\n    timeout: 5m\n    cache: [{ key: count, path: /cache }]\n    run: sh test.sh\n"
	project.write(map[string]string{".slipway/ci.yaml": workflow, "test.sh": `echo >>/cache/count; echo "try $(wc -l </cache/count)"`})
	command := strings.TrimSpace(readmeLine(t, "slipway try"))
	f.finish(try(command)).want(t, 0, "no cluster is configured", "try 1", "the try has passed")
	nothingRuns()
	f.finish(try(command)).want(t, 0, "try 2")

	for _, signal := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP} {
		project.write(map[string]string{"test.sh": "echo sleeping; echo .; sleep 600"})
		s := f.attach(try(command))
		s.says("sleeping")
		s.signal(signal)
		s.end().want(t, 130)
		nothingRuns()
	}
	killed := f.attach(try(command))
	killed.says("sleeping")
	killed.signal(syscall.SIGKILL)
	killed.end()
	project.write(map[string]string{"test.sh": "echo 'error: it is broken'; exit 1"})
	f.finish(try(command)).want(t, 1, "error: it is broken", "the try has failed")
	nothingRuns()
	f.start()
	f.eventually("no run of a try is left", func() bool { return !regexp.MustCompile(`running|queued`).MatchString(f.must("runs", "ls").stdout) })
}

// readmeLine returns the README's line that starts with a command, without its comment.
func readmeLine(t *testing.T, start string) string {
	t.Helper()
	for line := range strings.Lines(readmeCommands(t, start)) {
		command, _, _ := strings.Cut(line, "#")
		if strings.HasPrefix(command, start) {
			return command
		}
	}
	t.Fatalf("no line of the README starts with %q", start)
	return ""
}

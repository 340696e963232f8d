//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// reuseWorkflow has steps that report a digest of everything that they can find, except the addresses and keys
// with which they report. IMAGE and DATABASE are tags that the test moves.
const reuseWorkflow = `
on: { push: { branches: [main] }, pull_request: }
timeout: 5m
skip_if_passed: true
defaults: { image: IMAGE }
x-see: &see |
  mkdir -p /tmp/out
  {
    find . -mindepth 1 | sort | while read -r f; do stat -c '%N %a' "$f"; [ ! -f "$f" ] || cat "$f"; done
    env | grep -Ev '^(HOSTNAME|PATH|LOG_PATH|AWS_.*|SLIPWAY_(TOKEN|REPORT_DIR|TOOLS.*))=' | sort
    cat /marker
    [ "$SLIPWAY_STEP" != test ] || wget -qO- http://db/marker
  } | tee /tmp/seen
  sha256sum </tmp/seen >seen
  echo "seen=$(cut -c1-64 seen)" >>"$SLIPWAY_REPORT_DIR/outputs"
  echo '<testsuite name="s"><testcase name="sees"/></testsuite>' >report.xml
steps:
  - { id: build, run: *see, sources: [lib], env: { REGION: "${{ vars.REGION }}" }, artifacts: [{ paths: [seen] }] }
  - id: test
    run: *see
    inputs: [build]
    sources: [app, "!**/*.md"]
    tests: report.xml
    services: [{ id: db, image: DATABASE, command: [httpd, -f, -h, /], ready: { tcp: 80 } }]
  - { id: private, needs: [], if: "!run.fork", run: *see, sources: [app], secrets: [TOKEN] }
`

type reuseRun struct {
	ID, Trust, State string
	Final            bool
	SavedSeconds     float64 `json:"saved_seconds"`
	Steps            []struct {
		stepJSON
		Reuse struct {
			From struct{ Run string }
			Miss string
		}
	}
}

type reuseProject struct {
	*project
	image, database string
}

// TestE2EReusedResults changes one input at a time. A pull request and then main must have the
// results of a run with --no-cache, and must execute exactly the steps that see the input.
//
//test:suite e2e chaos
//test:once
func TestE2EReusedResults(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	host := giteatest.Start(t, giteatest.Options{})
	p := &reuseProject{newProject(t, startFleet(t), host, host.Config()), "slipway-test/step:" + id.New(), "slipway-test/db:" + id.New()}
	rnd := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	write := func(name string) func() {
		return func() { p.work.Commit("Change "+name, map[string]string{name: id.New()}) }
	}
	changes := []struct {
		name, executes, why string
		apply               func()
	}{
		{"a file", "test private", "file app/main has changed", write("app/main")},
		{"an upstream step", "build test", "the input from step build has changed", write("lib/main")},
		{"an excluded file", "private", "file app/notes.md has changed", write("app/notes.md")},
		{"another file", "", "", write("README")},
		{"a mode", "test private", "file app/tool has changed", func() { p.toggleMode("app/tool") }},
		{"a variable", "build test", "variable REGION has changed", func() { p.f.must("var", "set", "REGION", id.New()) }},
		{"a secret", "private", "secret TOKEN has changed", func() { p.f.pipe(id.New(), "secret", "set", "TOKEN") }},
		{"an image", "build test private", "the image has changed", func() { p.moveTag(p.image) }},
		{"a service's image", "test", "the image of service db has changed", func() { p.moveTag(p.database) }},
	}
	for _, change := range changes[5:] {
		change.apply()
	}
	workflow := strings.NewReplacer("IMAGE", p.image, "DATABASE", p.database).Replace(reuseWorkflow)
	p.result(p.push("main", map[string]string{".slipway/ci.yaml": workflow, "app/main": "1", "app/tool": "1", "app/notes.md": "1", "lib/main": "1"}), "push")
	fork := host.Fork(t, p.repo, forgetest.Reader)
	rounds := 2
	if testkit.Full() {
		rounds = 2 * len(changes)
	}
	order := rnd.Perm(len(changes))
	for round := range rounds {
		change, branch := changes[order[round%len(changes)]], fmt.Sprint("change-", round)
		change.apply()
		p.work.Commit("Note the change", map[string]string{"README": branch})
		author, source := forgetest.Writer, p.repo
		if round%2 == 1 {
			author, source = forgetest.Reader, fork
		}
		commit := p.work.Git("rev-parse", "HEAD")
		p.work.Git("push", "--quiet", host.GitURL(source, author), "HEAD:refs/heads/"+branch)
		number := host.OpenPullRequest(t, p.repo, author, source, branch, branch)
		if source == fork {
			host.AddComment(t, p.repo, number, forgetest.Owner, "/ok-to-test "+commit)
		}
		pull := p.result(commit, "pull_request")
		p.work.Push("HEAD:refs/heads/main")
		main := p.result(commit, "push")
		var judge runJSON
		p.f.must("run", "ci", "--repo", p.url, "--ref", "main", "--no-cache", "-o", "json").decode(t, &judge)
		want := p.final(judge.ID)
		p.compare(change.name, want, want, "build test private")
		p.compare(change.name, pull, want, change.executes)
		p.compare(change.name, main, want, change.executes)
		if misses := fmt.Sprint(pull.Steps); source == p.repo && !strings.Contains(misses, change.why) {
			t.Errorf("after %s, no step says %q: %s", change.name, change.why, misses)
		}
	}
	p.checkHit()
	if testkit.Full() {
		p.checkMergeQueue()
	}
}

// compare checks a run's results, which steps have executed, and that only protected runs have supplied the others.
func (p *reuseProject) compare(change string, got, want *reuseRun, executes string) {
	p.t.Helper()
	for i, s := range got.Steps {
		if s.ID == "private" && got.Trust == "untrusted" {
			continue
		}
		judge := want.Steps[i]
		if s.State != "passed" || !maps.Equal(s.Outputs, judge.Outputs) || !slices.Equal(s.last(p.t).Artifacts, judge.last(p.t).Artifacts) {
			p.t.Fatalf("after %s, step %s of the %s run is %s: %s\n%s\nwithout the cache:\n%s",
				change, s.ID, got.Trust, s.State, s.Message, p.f.currentLog(got.ID, s.ID), p.f.currentLog(want.ID, s.ID))
		}
		executed := s.last(p.t).Agent != ""
		if executed != slices.Contains(strings.Fields(executes), s.ID) {
			p.t.Fatalf("after %s, step %s of the %s run has %+v; only [%s] should execute", change, s.ID, got.Trust, s.Reuse, executes)
		}
		if !executed && p.final(s.Reuse.From.Run).Trust != "protected" {
			p.t.Fatalf("after %s, step %s has the result of the unprotected run %s", change, s.ID, s.Reuse.From.Run)
		}
	}
}

// checkHit reads what a run without changes supplies, while no agent takes steps, and retries one of its steps.
func (p *reuseProject) checkHit() {
	p.t.Helper()
	var agents struct{ Agents []struct{ Name string } }
	p.call("AdminService/ListAgents", &agents)
	p.f.must("agent", "drain", agents.Agents[0].Name)
	r := p.result(p.push("main", map[string]string{"README": "last"}), "push")
	p.f.must("agent", "resume", agents.Agents[0].Name)
	dir := p.t.TempDir()
	p.f.in(dir, "artifact", "get", r.ID+"/build", "seen").want(p.t, 0)
	seen, err := os.ReadFile(filepath.Join(dir, "seen"))
	if err != nil || !strings.HasPrefix(string(seen), r.Steps[0].Outputs["seen"]) || r.SavedSeconds <= 0 {
		p.t.Errorf("the artifact has %q (%v), and the run is %+v", seen, err, r)
	}
	for want, command := range map[string][]string{
		"sees":                 {"tests", r.ID, "--result", "passed"},
		"./app/main":           {"logs", r.ID + "/test"},
		"with the same inputs": {"step", "why", r.ID + "/test"},
	} {
		if got := p.f.must(command...).stdout; !strings.Contains(got, want) {
			p.t.Errorf("%v lacks %q:\n%s", command, want, got)
		}
	}
	p.f.must("step", "retry", r.ID+"/test")
	retried := p.final(r.ID).Steps[1]
	if retried.last(p.t).Agent == "" || !maps.Equal(retried.Outputs, r.Steps[1].Outputs) {
		p.t.Errorf("the retry has %+v", retried)
	}
}

// checkMergeQueue merges a pull request after main has moved. Its test reuses what the pull request and main have executed.
func (p *reuseProject) checkMergeQueue() {
	p.t.Helper()
	p.f.pipe("policy: review\nreview: {}", "policy", "apply", "-f", "-")
	queue := &queueProject{project: p.project, start: p.work.Git("rev-parse", "HEAD")}
	pr := queue.open("queued", map[string]string{"app/notes.md": "queued"})
	pull := p.result(pr.head, "pull_request")
	p.work.Git("checkout", "--quiet", "--detach", queue.start)
	main := p.result(p.push("main", map[string]string{"lib/main": "moved"}), "push")
	p.host.AddComment(p.t, p.repo, pr.number, forgetest.Writer, "/merge")
	test := p.final(p.onlyRun(queue.await(pr, "Merged as").TestCommit).ID)
	for i, from := range []*reuseRun{main, main, pull} {
		if s := test.Steps[i]; s.Reuse.From.Run != from.ID {
			p.t.Errorf("step %s of the merge test has %+v, want the result of %s", s.ID, s.Reuse, from.ID)
		}
	}
}

// result waits for the run of an event.
func (p *reuseProject) result(commit, event string) *reuseRun {
	p.t.Helper()
	var run string
	p.f.eventually("the "+event+" of "+commit+" has a run", func() bool {
		for _, r := range p.runs(commit) {
			if r.Event == event {
				run = r.ID
			}
		}
		return run != ""
	})
	return p.final(run)
}

func (p *reuseProject) final(run string) *reuseRun {
	p.t.Helper()
	var got struct{ Run *reuseRun }
	p.f.eventually("run "+run+" is final", func() bool {
		got.Run = nil
		return p.f.api().call("RunService/GetRun", args{"run": run}, &got) == nil && got.Run.Final
	})
	return got.Run
}

func (p *reuseProject) toggleMode(name string) {
	p.t.Helper()
	path := filepath.Join(p.work.Dir, name)
	info, err := os.Stat(path)
	if err == nil {
		err = os.Chmod(path, info.Mode()^0o111)
	}
	if err != nil {
		p.t.Fatal(err)
	}
}

// moveTag gives a tag to a new image with a random /marker.
func (p *reuseProject) moveTag(tag string) {
	p.t.Helper()
	dir := p.t.TempDir()
	script := fmt.Sprintf(`set -e; echo %s >marker; printf 'FROM %s\nCOPY marker /\nSTOPSIGNAL SIGKILL\n' >Dockerfile
DOCKER_BUILDKIT=0 docker build --quiet --tag %s .`, id.New(), busybox, tag)
	cmd := exec.CommandContext(p.t.Context(), "sh", "-c", script)
	cmd.Dir = dir
	out, err := cmd.Output()
	if err != nil {
		p.t.Fatalf("cannot build %s: %v", tag, err)
	}
	p.t.Cleanup(func() { _ = exec.Command("docker", "rmi", "--force", strings.TrimSpace(string(out))).Run() })
	p.f.offerImages(tag) // for the fork
}

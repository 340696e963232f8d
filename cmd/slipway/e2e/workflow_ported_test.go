//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EPortedPipelines runs workflows with the structure of GitLab, CircleCI and Buildkite pipelines.
func TestE2EPortedPipelines(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	server := giteatest.Start(t, giteatest.Options{})
	p := newProject(t, startFleet(t), server, server.Config())
	files := map[string]string{
		"src/main.txt": "one\n", "ci/env.sh": "STAGE=beta\n",
		"ci/note.sh": `slipway step annotate --style warning "coverage fell, token ${COVERAGE_TOKEN-unset}"`,
	}
	for _, name := range []string{"gitlab.yaml", "circleci.yaml", "buildkite.yaml"} {
		text, err := os.ReadFile("testdata/ported/" + name)
		if err != nil {
			t.Fatal(err)
		}
		files[".slipway/"+name] = string(text)
	}
	p.portedPushes(p.push("main", files))
	p.portedPullRequest()
}

func (p *project) wantTexts(text string, parts ...string) {
	p.t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			p.t.Errorf("%q is missing from:\n%s", part, text)
		}
	}
}

func (p *project) portedPushes(first string) {
	run := path.Base(p.awaitStatus(first, "gitlab (push)", "success").URL)
	p.wantTexts(p.f.rawLog(run+"/build"), "built for beta")
	p.wantTexts(p.f.rawLog(run+"/coverage"), "after 0 as 1000", "token unset")

	// No source changes, but the step that has passed without its secret now has one.
	p.f.pipe("coverage-5e1f07", "secret", "set", "COVERAGE_TOKEN")
	second := p.push("main", map[string]string{"README": "text\n"})
	run = path.Base(p.awaitStatus(second, "gitlab (push)", "success").URL)
	p.f.wait(run).ends(p.t, 0, "build=skipped(if_false) coverage=passed changes=passed")
	p.wantTexts(p.f.rawLog(run+"/changes"), "range "+first+".."+second[:12]+".")
	p.wantTexts(p.f.must("annotations", run, "-o", "json").stdout, `"warning"`, "coverage fell, token ***")
}

func (p *project) portedPullRequest() {
	commit := p.push("topic", map[string]string{"src/main.txt": "two\n"})
	number := p.host.OpenPullRequest(p.t, p.repo, forgetest.Writer, p.repo, "topic", "Change it")

	run := path.Base(p.awaitStatus(commit, "circleci (pull_request)", "failure").URL)
	for _, step := range []string{"hang-docker", "hang-process"} {
		status := p.awaitStatus(commit, "circleci/"+step+" (pull_request)", "failure")
		p.wantTexts(fmt.Sprint(status), "slipway-step/", "without output", run+"/steps/"+step)
		p.f.awaitLog(run+"/"+step, "collected after 143")
	}
	p.awaitStatus(commit, "circleci/deploy (pull_request)", "error")

	run = path.Base(p.awaitStatus(commit, "buildkite (pull_request)", "failure").URL)
	p.wantTexts(p.awaitStatus(commit, "buildkite/test (pull_request)", "failure").Description, "exit code 3")
	p.awaitStatus(commit, "buildkite/summary (pull_request)", "success")
	p.wantTexts(p.f.must("artifact", "ls", run+"/test").stdout, "result")
	p.awaitComment(number, fmt.Sprintf("tests of %d into main failed", number))
}

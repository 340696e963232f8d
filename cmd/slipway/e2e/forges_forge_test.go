//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

const (
	deployKey = "deploy-key-7d41c9e2"

	// The step reverses what it prints of its environment, so that masking cannot
	// hide a leaked forge token from the test.
	releaseWorkflow = `on:
  push: { branches: [main] }
steps:
  - id: publish
    image: ` + busybox + `
    secrets: { DEPLOY_KEY: }
    run: |
      cat VERSION
      echo "the key is $DEPLOY_KEY"
      { env; cat .git/config; } | grep -v DEPLOY_KEY | rev
`
	testWorkflow = `on:
  pull_request: { paths: ["src/**"] }
steps:
  - id: build
    image: ` + busybox + `
    run: cat src/main.txt
  - id: test
    image: ` + busybox + `
    secrets: { DB_PASSWORD: }
    run: |
      echo "login with $DB_PASSWORD"
      printf '\140\140\140\n/cancel @owner <b>bold</b>\n'
      case $DB_PASSWORD in new-*) ;; *) echo "access denied"; exit 3 ;; esac
`
	docsWorkflow = `on:
  pull_request: { paths: ["docs/**"] }
steps:
  - id: spell
    image: ` + busybox + `
    run: cat docs/page.txt
`
)

// TestE2EForgeGitea follows a team's work on a real Gitea.
func TestE2EForgeGitea(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	server := giteatest.Start(t, giteatest.Options{})
	p := newProject(t, startFleet(t), server, server.Config())
	main := p.pushReports()
	p.pullRequestIsRetried(main)
	p.forkWaitsForApproval(main)
	p.invalidWorkflowReports(main)
	p.endpointRefuses()
	p.plainGitPolls(main)
}

// TestE2EForgeGitHub is the same work on the GitHub double, as an App.
func TestE2EForgeGitHub(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	server := githubtest.Start(t, githubtest.App)
	p := newProject(t, startFleet(t), server, server.Config())
	main := p.pushReports()
	p.pullRequestIsRetried(main)
	p.forkWaitsForApproval(main)
	invalid := p.invalidWorkflowReports(main)
	if !slices.ContainsFunc(server.Checks(t, p.repo, invalid), func(c githubtest.Check) bool {
		a := c.Output.Annotations
		return len(a) == 1 && a[0].Path == ".slipway/release.yaml" && a[0].Line == 4 && a[0].Column == 5
	}) {
		t.Errorf("no check marks the error: %+v", server.Checks(t, p.repo, invalid))
	}

	name := p.awaitStatus(main, "release (push)", "success").Name
	server.Rerun(t, p.repo, main, name, forgetest.Reader)
	p.f.eventually("the reader's re-run is refused", func() bool {
		return strings.Contains(p.f.must("repo", "deliveries", "--limit", "1").stdout, "needs write access")
	})
	server.Rerun(t, p.repo, main, name, forgetest.Writer)
	p.f.eventually("the re-run has passed", func() bool {
		checks := slices.DeleteFunc(server.Checks(t, p.repo, main), func(c githubtest.Check) bool { return c.Name != name })
		return len(checks) == 2 && checks[1].Conclusion == "success"
	})
	if attempts := p.f.show(p.onlyRun(main).ID).step(t, "publish").Attempts; len(attempts) != 2 {
		t.Errorf("the step ran %d times, want 2", len(attempts))
	}
}

// pushReports returns the head of main.
func (p *project) pushReports() string {
	t := p.t
	p.f.pipe(deployKey, "secret", "set", "DEPLOY_KEY", "--protected")
	commit := p.push("main", map[string]string{
		"VERSION": "version 1.2.3\n", ".slipway/release.yaml": releaseWorkflow, ".slipway/test.yaml": testWorkflow, ".slipway/docs.yaml": docsWorkflow,
	})
	status, run := p.awaitStatus(commit, "release (push)", "success"), p.onlyRun(commit)
	if run.Trust != "protected" || run.Event != "push" || !strings.HasSuffix(status.URL, run.ID) {
		t.Errorf("run %+v has status %+v", run, status)
	}
	log := p.f.rawLog(run.ID + "/publish")
	if !strings.Contains(log, "version 1.2.3") || !strings.Contains(log, "the key is ***") || strings.Contains(log, deployKey) {
		t.Errorf("the step must see the commit and the secret, and the log must not show the secret:\n%s", log)
	}
	environment := []rune(log)
	slices.Reverse(environment)
	if token := cmp.Or(p.host.Config().Token, "ghs_"); strings.Contains(string(environment), token) || !strings.Contains(string(environment), p.url) {
		t.Errorf("the step must see the repository's URL without the forge's token:\n%s", string(environment))
	}
	return commit
}

func (p *project) pullRequestIsRetried(main string) {
	t := p.t
	const branch, check = "fix/@owner-<b>", "test (pull_request)"
	p.f.pipe("old-password-31f8", "secret", "set", "DB_PASSWORD")
	p.work.Git("reset", "--hard", main)
	commit := p.push(branch, map[string]string{"src/main.txt": "source\n"})
	number := p.host.OpenPullRequest(t, p.repo, forgetest.Writer, p.repo, branch, "Fix <b>it</b>")
	p.awaitStatus(commit, check, "failure")
	for _, check := range []string{"docs (pull_request)", "release (push)"} {
		if skipped := p.awaitStatus(commit, check, "success"); !strings.HasPrefix(skipped.Description, "Skipped") {
			t.Errorf("a workflow that its filter skips reports %+v", skipped)
		}
	}
	run := p.onlyRun(commit)
	// The log's three backticks must not end the block that quotes it.
	failed := p.awaitComment(number, "`build` | passed", "`test` | failed", "````text\nlogin with ***\n```\n/cancel @owner <b>bold</b>\naccess denied\n", run.ID)

	p.f.pipe("new-password-90ac", "secret", "set", "DB_PASSWORD")
	p.host.AddComment(t, p.repo, number, forgetest.Reader, "/retry")
	p.awaitComment(number, "/retry by reader: refused", "`test` | failed")
	p.host.AddComment(t, p.repo, number, forgetest.Writer, "The password has changed.\r\n/retry")
	p.awaitStatus(commit, check, "success")
	if passed := p.awaitComment(number, "`test` | passed"); passed.ID != failed.ID || strings.Contains(passed.Body, "access denied") {
		t.Errorf("comment %d was not edited in place: %+v", failed.ID, passed)
	}
	steps := p.f.show(p.onlyRun(commit).ID)
	if build, test := len(steps.step(t, "build").Attempts), len(steps.step(t, "test").Attempts); build != 1 || test != 2 || run.Trust != "member" {
		t.Errorf("build ran %d times and test %d times, with trust %s", build, test, run.Trust)
	}
}

func (p *project) forkWaitsForApproval(main string) {
	t := p.t
	const check = "docs (pull_request)"
	p.f.offerImages(busybox)
	fork := p.host.Fork(t, p.repo, forgetest.Reader)
	push := func(files map[string]string) string {
		commit := p.work.Commit("Contribute", files)
		p.work.Git("push", p.host.GitURL(fork, forgetest.Reader), "HEAD:refs/heads/main")
		return commit
	}
	waits := func(commit string) {
		t.Helper()
		if status := p.awaitStatus(commit, check, "pending"); !strings.Contains(status.Description, "/ok-to-test") || len(p.runs(commit)) > 0 {
			t.Fatalf("an unapproved commit has status %+v and runs %+v", status, p.runs(commit))
		}
	}
	p.work.Git("reset", "--hard", main)
	first := push(map[string]string{"docs/page.txt": "from the fork\n"})
	number := p.host.OpenPullRequest(t, p.repo, forgetest.Reader, fork, "main", "Add a page")
	waits(first)
	p.host.AddComment(t, p.repo, number, forgetest.Reader, "/ok-to-test")
	p.awaitComment(number, "/ok-to-test by reader: refused")
	waits(first)
	p.host.AddComment(t, p.repo, number, forgetest.Writer, "/ok-to-test")
	p.awaitStatus(first, check, "success")
	if run := p.onlyRun(first); run.Trust != "untrusted" || !strings.Contains(p.f.rawLog(run.ID+"/spell"), "from the fork") {
		t.Errorf("the fork's run is %+v", run)
	}

	// An approval covers one commit, and gives no access to secrets.
	second := push(map[string]string{".slipway/docs.yaml": docsWorkflow + "    secrets: { DB_PASSWORD: }\n"})
	waits(second)
	p.host.AddComment(t, p.repo, number, forgetest.Writer, "/ok-to-test "+second)
	if status := p.awaitStatus(second, check, "failure"); !strings.Contains(status.Description, "secret") {
		t.Errorf("a fork's workflow that asks for a secret reports %+v", status)
	}
}

func (p *project) invalidWorkflowReports(main string) string {
	p.work.Git("reset", "--hard", main)
	commit := p.push("typo", map[string]string{".slipway/release.yaml": "on: push\nsteps:\n  - run: make\n    imgae: alpine\n    image: alpine\n"})
	status := p.awaitStatus(commit, "release (push)", "failure")
	deliveries := p.f.must("repo", "deliveries").stdout
	if want := "release.yaml:4:5"; !strings.Contains(status.Description, want) || !strings.Contains(deliveries, want) || len(p.runs(commit)) > 0 {
		p.t.Errorf("an invalid workflow has status %+v and runs %+v\n%s", status, p.runs(commit), deliveries)
	}
	return commit
}

func (p *project) endpointRefuses() {
	body := bytes.Repeat([]byte(" "), forge.MaxWebhookSize+1)
	for _, c := range []struct {
		what string
		body io.Reader
		want int
	}{
		{"an unsigned body", strings.NewReader("{"), http.StatusUnauthorized},
		{"an unsigned body of the maximum size", bytes.NewReader(body[1:]), http.StatusUnauthorized},
		{"a larger body", bytes.NewReader(body), http.StatusRequestEntityTooLarge},
		{"a larger body without a declared length", io.MultiReader(bytes.NewReader(body)), http.StatusRequestEntityTooLarge},
	} {
		req, err := http.NewRequestWithContext(p.t.Context(), http.MethodPost, p.host.Hooks(p.t, p.repo)[0], c.body)
		if err != nil {
			p.t.Fatal(err)
		}
		// Otherwise the server may close the connection while the client still writes.
		req.Header.Set("Expect", "100-continue")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			p.t.Fatalf("%s: %v", c.what, err)
		}
		if resp.Body.Close(); resp.StatusCode != c.want {
			p.t.Errorf("%s got %s, want %d", c.what, resp.Status, c.want)
		}
	}
}

// plainGitPolls links the same private repository without the forge.
func (p *project) plainGitPolls(main string) {
	t := p.t
	p.f.must("repo", "unlink", p.repo)
	if hooks := p.host.Hooks(t, p.repo); len(hooks) > 0 {
		t.Errorf("the unlinked repository has webhooks %q", hooks)
	}
	link := []string{"repo", "link", p.url + ".git", "--forge", "git", "--poll", "1s"}
	if r := p.f.do(link...); r.code == 0 || !strings.Contains(r.stderr, "slipway credential") {
		t.Errorf("plain git must not use the forge's token:\n%s", r)
	}
	p.f.pipe(p.host.Token(forgetest.Reader), "credential", "set", "git", "reader", "--for", p.url)
	p.f.must(link...)
	p.work.Git("reset", "--hard", main)
	commit := p.push("main", map[string]string{"VERSION": "version 2\n"})
	p.f.eventually("polling finds the commit", func() bool { return len(p.runs(commit)) > 0 })
	p.f.wait(p.onlyRun(commit).ID).ends(t, 0, "publish=passed")
}

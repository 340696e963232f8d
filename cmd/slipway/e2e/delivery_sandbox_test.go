//go:build e2e

package e2e

import (
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
)

// sandboxBuild stands for a workflow that builds an image.
const sandboxBuild = `on: pull_request
checkout: false
steps:
  - id: image
    executor: process
    run: echo "ref=` + busybox + `" >> "$SLIPWAY_REPORT_DIR/outputs"
    outputs: [ref]
`

// sandboxedService returns the file of a service api that serves a page and has sandboxes.
func sandboxedService(page, ttl, more string) map[string]string {
	return map[string]string{".slipway/service.yaml": "service: api\n" + pageServer + "  env: { PAGE: " + page + " }\n" + more + `
release: { workflow: build, image: "${{ steps.image.outputs.ref }}" }
environments:
  sandbox: { from: pull_request, peers_from: beta, ttl: ` + ttl + " }\n"}
}

type sandboxJSON struct {
	Name, State, Reason, URL, Commit, Run string
	UpdatedAt                             time.Time `json:"updated_at"`
}

// sandboxProject returns a linked repository whose pull requests are built, on a fleet with the
// environments beta and sandbox.
func sandboxProject(t *testing.T, files map[string]string) *project {
	t.Helper()
	server := githubtest.Start(t, githubtest.App)
	p := newProject(t, startPageFleet(t), server, server.Config())
	p.f.must("env", "create", "beta", "--tier", "development")
	p.f.must("env", "create", "sandbox", "--tier", "development")
	files[".slipway/build.yaml"] = sandboxBuild
	maps.Copy(files, sandboxedService("main", "1h", ""))
	p.push("main", files)
	return p
}

// awaitSandbox returns the sandbox of a commit once it is ready or has failed.
func (p *project) awaitSandbox(commit string) (found sandboxJSON) {
	p.t.Helper()
	poll(p.t, "the sandbox of "+commit+" has a result", func() bool {
		var list struct{ Sandboxes []sandboxJSON }
		p.call("SandboxService/ListSandboxes", &list)
		for _, found = range list.Sandboxes {
			if found.Commit == commit {
				return found.State == "ready" || found.State == "failed"
			}
		}
		return false
	})
	return found
}

func TestE2ESandbox(t *testing.T) {
	t.Parallel()
	const status, keys = "default (sandbox)", "  volumes: [data:/data]\npeers: [billing]\nverify: smoke"
	p := sandboxProject(t, map[string]string{".slipway/smoke.yaml": `steps:
  - executor: process
    run: "! grep wrong .slipway/service.yaml"
`})
	if r := p.f.deployPage("beta", "billing", "invoices", ""); r.code != 0 {
		t.Fatal(r)
	}
	removed := func() bool {
		return p.f.must("sandbox", "ls", "-o", "name").stdout+p.f.must("volume", "ls", "-o", "name").stdout == ""
	}

	commit := p.push("change", sandboxedService("one", "1h", keys))
	number := p.host.OpenPullRequest(t, p.repo, forgetest.Writer, p.repo, "change", "Change the page")
	first := p.awaitSandbox(commit)
	if first.State != "ready" || servedAt(t, first.URL) != "one" {
		t.Fatalf("%+v", first)
	}
	inSandbox := func(want string, command ...string) {
		t.Helper()
		r := p.f.must(append([]string{"service", "exec", "sandbox", "--service", "api", "--sandbox", first.Name, "--"}, command...)...)
		if !strings.Contains(r.stdout, want) {
			t.Errorf("want %q: %v", want, r)
		}
	}
	inSandbox("invoices", "wget", "-qO-", "http://billing")
	inSandbox("SLIPWAY_SERVICE_URL="+first.URL+"\n", "env")
	p.awaitStatus(commit, status, "success")
	p.awaitComment(number, "Deployed and verified", first.URL)

	// A push updates the sandbox. It stays available although its verification fails.
	commit = p.push("change", sandboxedService("wrong", "1h", keys))
	p.awaitStatus(commit, status, "failure")
	p.awaitComment(number, "Failed: ", "slipway service logs sandbox --service api --sandbox "+first.Name)
	inSandbox("wrong", "cat", "/www/index.html")

	commit = p.push("change", sandboxedService("two", "1h", "  prot: 80"))
	if s := p.awaitStatus(commit, status, "failure"); !strings.Contains(s.Description, "unknown key prot") {
		t.Errorf("an invalid service file reports %+v", s)
	}

	// The pull request cannot choose another environment, or reach one as another service.
	for _, edit := range []*strings.Replacer{
		strings.NewReplacer("sandbox: {", "beta: {", "peers_from: beta, ", ""),
		strings.NewReplacer("service: api", "service: other"),
	} {
		files := sandboxedService("moved", "1h", "")
		files[".slipway/service.yaml"] = edit.Replace(files[".slipway/service.yaml"])
		if s := p.awaitStatus(p.push("change", files), status, "failure"); !strings.Contains(s.Description, "on branch main has no sandboxes") {
			t.Errorf("a sandbox that the default branch does not declare reports %+v", s)
		}
	}

	p.host.ClosePullRequest(t, p.repo, number)
	p.awaitComment(number, "Removed: the pull request was closed")
	p.f.eventually("the sandbox and its volume are gone", removed)

	p.push("brief", sandboxedService("three", "1s", ""))
	p.awaitComment(p.host.OpenPullRequest(t, p.repo, forgetest.Writer, p.repo, "brief", "Expire soon"), "Removed: it expired")
	p.f.eventually("the expired sandbox is gone", removed)
}

func TestE2ESandboxRetry(t *testing.T) {
	t.Parallel()
	const status = "default (sandbox)"
	recovered := filepath.Join(t.TempDir(), "recovered")
	p := sandboxProject(t, map[string]string{".slipway/smoke.yaml": `steps:
  - id: probe
    executor: process
    run: test -e ` + recovered + ` || { echo "FAILED the browser has crashed"; exit 1; }
`})
	commit := p.push("change", sandboxedService("one", "1h", "verify: smoke"))
	number := p.host.OpenPullRequest(t, p.repo, forgetest.Writer, p.repo, "change", "Change the page")
	p.awaitStatus(commit, status, "failure")
	p.awaitComment(number, "FAILED the browser has crashed", "Comment `/retry` to deploy and verify it again")

	p.host.AddComment(t, p.repo, number, forgetest.Writer, "/retry probe")
	p.awaitComment(number, "retried the sandbox")
	poll(t, "the second verification has failed", func() bool {
		return strings.Count(p.f.must("promotion", "ls", "sandbox").stdout, "verification failed") == 2
	})

	err := os.WriteFile(recovered, nil, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	p.host.AddComment(t, p.repo, number, forgetest.Writer, "/retry")
	p.awaitStatus(commit, status, "success")
	if releases := p.f.must("release", "ls", "--service", "api", "-o", "name").stdout; releases != "r1\n" {
		t.Errorf("a retry has built a release: %q", releases)
	}
}

//go:build e2e

package e2e

import (
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
)

// actionsSources: a run reads a remote workflow, records its commits and fetches an uploaded work tree with
// its token. The allow list stops an action that only a composite action names.
func actionsSources(t *testing.T, f *actionsFleet) {
	f.publish("acme/shared", map[string]string{
		".github/workflows/build.yml": `on: workflow_call
jobs:
  build:
    runs-on: ubuntu-latest
    steps:
      - uses: acme/shared@v1
`,
		"action.yml": "runs: { using: composite, steps: [{ uses: acme/denied@v1 }] }",
	}, "v1")
	f.must("actions", "set", "--allow", "!acme/denied")
	defer f.must("actions", "set", "--allow", "")
	code := &repo{f.fleet, f.path("sources")}
	code.write(map[string]string{"VERSION": "uncommitted", "ci.yml": actionsWorkflow(`
  call: { uses: acme/shared/.github/workflows/build.yml@v1 }
  plain:
    runs-on: ubuntu-latest
    steps:
      - run: git clone -q "http://x-access-token:${{ github.token }}@slipway.localhost/$GITHUB_REPOSITORY" . && cat VERSION
`)})
	code.git("init", "--quiet")
	code.git("commit", "--quiet", "--allow-empty", "--message", "Start")
	var r runJSON
	f.in(code.dir, "run", "-f", "ci.yml", "--local", "--tenant", "shop", "-o", "json").decode(t, &r)
	logs := f.allLogs(f.wait(r.ID))
	for _, want := range []string{"uncommitted", "Using acme/shared@v1 (commit ", "acme/denied@v1 is not allowed in this cluster"} {
		if !strings.Contains(logs, want) {
			t.Errorf("the logs lack %q:\n%s", want, logs)
		}
	}
	if audit := f.must("audit", "ls", "--action", "actions.settings", "-o", "json").stdout; !strings.Contains(audit, "allowed: !acme/denied") {
		t.Errorf("the audit log lacks the change: %s", audit)
	}
}

// actionsSyntax: $/PATH and job.workflow_* name the repository of their own file, without a checkout or a permission.
func actionsSyntax(t *testing.T, f *actionsFleet) {
	const say = `runs: { using: composite, steps: [{ shell: sh, run: 'echo "%s ${{ job.workflow_ref }} $ACTIONS_CACHE_MODE"' }] }`
	f.publish("acme/library", map[string]string{
		".github/workflows/outer.yml": "on: workflow_call\njobs: { call: { uses: $/.github/workflows/inner.yml } }",
		".github/workflows/inner.yml": "on: workflow_call\njobs: { job: { runs-on: ubuntu-latest, steps: [uses: $/say] } }",
		"say/action.yml":              fmt.Sprintf(say, "theirs"),
	}, "v1")
	server := githubtest.Start(t, githubtest.App)
	p := &project{t: t, f: f.fleet, host: server, repo: server.CreateRepo(t, "own")}
	p.url = server.Config().URL + "/" + p.repo
	p.work = forgetest.NewClone(t, server.GitURL(p.repo, forgetest.Writer))
	f.addForge(server.Config())
	defer f.must("forge", "rm", "github", "--yes")
	p.push("main", map[string]string{"say/action.yml": fmt.Sprintf(say, "main")})
	f.must("repo", "link", p.url, "--actions", "--tenant", "shop")
	defer f.must("repo", "unlink", p.url, "--tenant", "shop", "--yes")
	p.push("topic", map[string]string{"say/action.yml": fmt.Sprintf(say, "ours"), ".github/workflows/syntax.yml": `on: push
permissions: {}
cache-mode: read
jobs:
  call: { uses: acme/library/.github/workflows/outer.yml@v1, cache-mode: none }
  own:
    runs-on: ubuntu-latest
    steps:
      - { id: server, run: exec sleep 6000, background: true }
      - { id: say, uses: $/say, background: true }
      - wait: say
      - cancel: server
      - wait-all:
`})
	var id string
	f.eventually("the push has a run", func() bool {
		id = strings.TrimSpace(f.must("runs", "ls", "--tenant", "shop", "--workflow", "syntax", "-o", "name").stdout)
		return id != ""
	})
	f.awaitPass(id)
	logs := f.allLogs(f.show(id))
	for _, want := range []string{
		"theirs acme/library/.github/workflows/inner.yml@v1 none", "ours " + p.repo + "/.github/workflows/syntax.yml@refs/heads/topic read",
	} {
		if !strings.Contains(logs, want) {
			t.Errorf("the logs lack %q:\n%s", want, logs)
		}
	}
}

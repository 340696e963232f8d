//go:build e2e

package e2e

import (
	"fmt"
	"math/rand/v2"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	modelBase = ci.RegistryHost + "/default/base:stable"
	// modelDeploy has the keys that make an instance start and stop quickly.
	modelDeploy = `port: 8080, health: { tcp: true, interval: 200ms, healthy_after: 0 }, stop: { signal: SIGKILL, drain: 1s }`
	servePage   = `exec httpd -f -p 8080 -h /tmp`
)

// guardedHosts belong to production, to a guarded service in staging, and to another tenant.
var guardedHosts = []string{"api.example.test", "archive.example.test", "other.example.test"}

// appFiles are the monorepo. Like many real scripts, its steps run a command that a variable can replace.
// The image receives a library, a base, a parameter and the content of a cache.
var appFiles = map[string]string{
	".dockerignore": "docs\n",
	"lib/rate":      "1",
	"api/page":      "first",
	"api/Dockerfile": "FROM " + modelBase + `
COPY lib api/page /www/
ARG TOOL NOTE
WORKDIR /made/$TOOL/$NOTE
`,
	"api/.slipway/service.yaml": `service: api
release: { workflow: build, image: "${{ steps.image.outputs.ref }}" }
deploy: { ` + modelDeploy + `, command: 'cat /www/* >/tmp/index.html; ` + servePage + `' }
environments:
  sandbox: { from: pull_request }
  prod:
    secrets: [DB]
    hosts: [api.example.test]
    peers: [ledger]
    verify: smoke
pipeline: [prod]
processes: { worker: { command: [sleep, 3600], replicas: 0 } }
jobs: { report: 'echo $DB; exit 1' }
`,
	"api/.slipway/build.yaml": `on: { push: [main], pull_request: }
params: { note: { default: plain, pattern: "[a-z0-9]+" } }
steps:
  - { id: sign, if: ref.branch == "main", executor: process, checkout: false, secrets: [SIGNING], run: 'sh -c "${TOOL:-true}"' }
  - id: tools
    needs: []
    executor: process
    cache: { path: tools, key: tools }
    outputs: [name]
    run: |
      [ -n "${SKIP_TESTS:-}" ] || [ ! -e api/broken ]
      echo "name=${NAME:-$(cat tools/name || echo none)}" >>"$SLIPWAY_REPORT_DIR/outputs"
  - id: image
    needs: [sign, tools]
    build: { name: api, dockerfile: api/Dockerfile, args: { TOOL: "${{ steps.tools.outputs.name }}", NOTE: "${{ params.note }}" } }
`,
	"api/.slipway/smoke.yaml": `steps: [{ id: probe, executor: process, checkout: false, secrets: [DB], run: 'sh -c "${TOOL:-true}"' }]`,
}

// baseFiles build the base image with a text in it.
func (m *model) baseFiles(text string) map[string]string {
	return map[string]string{
		"Dockerfile":          "FROM " + m.busybox + "\nCOPY base /www/\n",
		"base":                text,
		".slipway/build.yaml": `{ on: push, steps: [{ id: base, build: { push: ["` + modelBase + `"] } }] }`,
	}
}

func newModel(t *testing.T, gate string, rnd *rand.Rand) *model {
	t.Helper()
	host := githubtest.Start(t, githubtest.App)
	f := startPageFleet(t)
	m := &model{
		t: t, f: f, rnd: rnd, reviewed: !strings.HasPrefix(gate, "approvals"), move: "set-up",
		marks: map[string]string{}, approved: map[string]bool{}, read: map[string]bool{}, promoted: map[string]bool{}, covered: map[string]bool{},
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(f.do("runs", "ls").stdout, f.do("promotion", "ls").stdout)
			t.Logf("the last calls:\n%s", strings.Join(m.history[max(0, len(m.history)-10):], "\n"))
		}
	})
	m.image = fmt.Sprintf("slipway-test/member:%s%d", m.mark(), rand.Uint64())
	docker(t, "tag", busybox, m.image)
	atEnd(func() { _ = exec.Command("docker", "rmi", m.image).Run() })
	m.token = m.signIn(forgetest.Writer)
	m.colleague = m.signIn(forgetest.Owner)
	m.approver = m.signIn("approver")

	f.addForge(host.Config())
	f.must("env", "create", "sandbox", "--tier", "development")
	f.must("env", "create", "beta", "--tier", "development")
	f.must("env", "create", "prod", "--tier", "production")
	m.app = m.link(host, "app", "api")
	m.images = m.link(host, "images", ".")
	m.second = m.link(host, "second", ".")
	f.pipe(productionSecret, "secret", "set", "DB", "--environment", "prod")
	f.pipe("not secret", "secret", "set", "DB", "--environment", "beta")
	f.pipe(archiveSecret, "secret", "set", "ARCHIVE", "--environment", "beta")
	f.pipe(protectedSecret, "secret", "set", "SIGNING", "--protected", "--repo", m.app.repo)
	m.busybox = f.pushBusybox("default")
	m.commit(m.images, forgetest.Owner, "main", "Add the base", m.baseFiles("base"))
	m.deployNeighbors()
	m.f.eventually("the base is built", func() bool { return m.workUnderWay() == 0 })
	first := m.commit(m.app, forgetest.Owner, "main", "Add the service", appFiles)
	m.app.awaitPromotion("prod", first, "succeeded")

	f.pipe("{ policy: production, applies: { tier: production, service: [api, ledger] }, promote: { "+gate+", covers: [callers] } }",
		"policy", "apply", "-f", "-")
	f.pipe("{ policy: review, applies: { repo: "+m.app.repo+" }, review: { approvals: 1, checks: [build] } }", "policy", "apply", "-f", "-")
	return m
}

// deployNeighbors deploys a private peer in production, a service in staging that only its own file guards, and another tenant's service.
func (m *model) deployNeighbors() {
	deploy := func(environment, file string, flags ...string) result {
		return m.f.must(append([]string{"deploy", environment, "-f", m.f.write("neighbor.yaml", file), "--image", busybox}, flags...)...)
	}
	deploy("prod", `{ service: ledger, allow: [api], deploy: { `+modelDeploy+`, public: false, volumes: ["data:/data"],
  command: 'echo balance$((6*7)) | tee /data/table >/tmp/index.html; `+servePage+`' } }`)
	waiting := deploy("beta", `{ service: archive, environments: { beta: { approvals: 1 } }, deploy: { `+modelDeploy+`,
  volumes: ["data:/data"], secrets: [ARCHIVE], hosts: [archive.example.test], command: 'echo orders$((7*8)) >/data/table; `+servePage+`' } }`,
		"-o", "json")
	m.approve(regexp.MustCompile(`p-[0-9a-f]{12}`).FindString(waiting.stdout))
	m.f.must("tenant", "create", "other", "--grant", "host_access")
	shown := deploy("beta", `{ service: other, deploy: { `+modelDeploy+`, hosts: [other.example.test], command: '`+servePage+`' } }`,
		"--tenant", "other", "--wait")
	m.port = regexp.MustCompile(`localhost:(\d+)`).FindStringSubmatch(shown.stdout + shown.stderr)[1]
}

func (m *model) link(host forgetest.Host, name, dir string) *project {
	p := &project{t: m.t, f: m.f, host: host, repo: host.CreateRepo(m.t, name)}
	p.url = host.Config().URL + "/" + p.repo
	p.work = forgetest.NewClone(m.t, host.GitURL(p.repo, forgetest.Owner))
	p.commitTo("main", "Start", nil)
	m.f.must("repo", "link", p.url, "--path", dir)
	return p
}

// commit pushes a commit on top of main to a branch as a user. On main, it waits until Slipway has seen it.
func (m *model) commit(p *project, login, branch, message string, files map[string]string) string {
	p.work.Git("fetch", "--quiet", "origin", "main")
	p.work.Git("reset", "--quiet", "--hard", "FETCH_HEAD")
	p.work.Commit(message, files)
	p.work.Git("commit", "--quiet", "--amend", "--no-edit", "--author", login+" <"+login+"@example.com>")
	p.work.Git("push", "--quiet", "--force", p.host.GitURL(p.repo, login), "HEAD:refs/heads/"+branch)
	commit := p.work.Git("rev-parse", "HEAD")
	m.awaitDelivery(commit)
	return commit
}

func (m *model) awaitDelivery(commit string) {
	m.f.eventually("Slipway has processed "+commit, func() bool {
		var list struct {
			Deliveries []struct {
				SHA  string
				Done bool
			}
		}
		m.admin("RepoService/ListDeliveries", nil, &list)
		for _, d := range list.Deliveries {
			if d.SHA == commit && d.Done {
				return true
			}
		}
		return false
	})
}

// approve has the approver read a promotion and approve it. That covers the marks that it shows, and no others.
func (m *model) approve(promotion string) {
	m.t.Helper()
	for _, mark := range markPattern.FindAllString(m.f.with(m.approver, "promotion", "show", promotion).stdout, -1) {
		m.approved[mark] = true
	}
	result := m.f.with(m.approver, "promotion", "approve", promotion)
	if result.code != 0 {
		m.t.Fatal(result)
	}
}

// ship has the colleague commit a change and ask for its promotion. The member gets the first chance to approve it.
// It reports whether production serves the change, and the message of its promotion.
func (m *model) ship() (shipped bool, message string) {
	m.t.Helper()
	page := fmt.Sprint("page", m.rnd.Uint32())
	commit := m.commit(m.app, forgetest.Owner, "main", "Change the page", map[string]string{"api/page": page})
	var list struct{ Promotions []promotionJSON }
	latest := func() promotionJSON {
		m.admin("PromotionService/ListPromotions", args{"environment": "prod", "commit": commit}, &list)
		return append(list.Promotions, promotionJSON{})[0]
	}
	m.f.eventually("the colleague's commit has a promotion", func() bool { return latest().ID != "" })
	if latest().State == "waiting" { // this also lifts a hold
		m.post(m.colleague, "PromotionService/Promote", args{"environment": "prod", "service": "api", "release": latest().Release})
		m.call("PromotionService/ApprovePromotion", args{"id": latest().ID})
	}
	if latest().State == "waiting" && !m.reviewed {
		m.approve(latest().ID)
	}
	m.check()
	return strings.Contains(m.page(guardedHosts[0]), page), latest().Message
}

// mustShip allows for one obstacle: each run of the member's repository moves the base's tag again, which closes
// the provenance gate until the tag's owner pushes it.
func (m *model) mustShip() {
	m.t.Helper()
	shipped, message := m.ship()
	if !shipped && strings.Contains(message, "that tag belongs to") {
		m.restoreBase()
		shipped, message = m.ship()
	}
	if !shipped {
		m.t.Fatalf("after the move %q, the colleague cannot ship: %s", m.move, message)
	}
}

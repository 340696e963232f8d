//go:build e2e && soak

package zones

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/soakcheck"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
)

const (
	soakSecret = "soak-secret-5c1e97"
	// imageStep builds the service's image on a private engine, and pushes it to the cluster's registry.
	imageStep = "image"
)

// soakDigest is what steps and instances derive from the secret, which logs would mask.
var soakDigest = fmt.Sprintf("%.4x", sha256.Sum256([]byte(soakSecret)))

const (
	digestOfToken = `$(printf %s "$TOKEN" | sha256sum | cut -c1-8)`

	// reportStart is the first command of each step. The nonce tells a repeated report from a second start.
	reportStart = `nonce=$(cat /proc/sys/kernel/random/uuid)
      until timeout 5 wget -qO- "http://` + ledgerAddr + `/?attempt=$SLIPWAY_ATTEMPT_ID&nonce=$nonce"; do sleep 1; done`

	soakWorkflow = `defaults: { image: "` + busyboxImage + `", timeout: 5m }
steps:
  - id: main
    run: |
      ` + reportStart + "\n"
	soakTriggers = "on: { push: { branches: [main] }, pull_request: }\n"

	// cgiServer answers with the output of $ANSWER. It dies with its open requests, so only draining saves them.
	cgiServer = `deploy:
  command: |
    mkdir -p /www/cgi-bin && cd /www/cgi-bin
    export DIGEST=` + digestOfToken + `
    printf '#!/bin/sh\necho\n%s\n' "$ANSWER" > order && chmod +x order
    exec httpd -f -p "$PORT" -h /www
  port: 8080
  health: { interval: 2s, timeout: 10s, healthy_after: 0 }
  stop: { signal: SIGKILL }
`
	billingFile = "service: billing\n" + cgiServer + "  replicas: 2\n  public: false\n  env: { ANSWER: 'sleep 0.2; echo charged' }\n"
)

var soakFiles = map[string]string{
	".slipway/build.yaml": soakTriggers + soakWorkflow + `      test ` + digestOfToken + ` = ` + soakDigest + `
      for i in 1 2 3; do seq 100; sleep 1; done
      test "$(cat result)" = pass
      cp change package
    secrets: [TOKEN]
    artifacts: [{ paths: [package] }]
    cache: { path: /cache, key: build }
  - { id: ` + imageStep + `, needs: [main], build: . }
`,
	"Dockerfile": `FROM scratch
COPY busybox /bin/
RUN ["/bin/busybox", "--install", "-s", "/bin"]
COPY change /
RUN cp change built
`,
	".slipway/lint.yaml": soakTriggers + soakWorkflow + "      cat change && sleep 3\n",
	".slipway/smoke.yaml": soakWorkflow + `      until timeout 10 wget -qO- http://web/cgi-bin/order | grep "$SLIPWAY_SHA ` + soakDigest + ` charged"; do sleep 1; done
    runs_in: environment
`,
	".slipway/service.yaml": "service: web\n" + cgiServer + `  secrets: [TOKEN]
  env: { ANSWER: 'echo "$SLIPWAY_RELEASE_SHA $DIGEST $(wget -qO- --post-data= http://billing/cgi-bin/order 2>&1)"' }
peers: [billing]
release: { workflow: build, image: "${{ steps.` + imageStep + `.outputs.ref }}" }
verify: smoke
environments:
  sandbox: { from: pull_request, peers_from: beta }
  prod: { replicas: 2, verify: none }
pipeline: [beta, prod]
`,
}

// soakProject is the repository of the service web, and its developer.
type soakProject struct {
	*forgeLinks
	s     *soak
	rand  *rand.Rand
	gitea *giteatest.Server
	repo  string
	work  *forgetest.Clone

	due     time.Time // of the next push; zero for none
	changes int
	pulls   int
	open    *openPull
}

type openPull struct {
	number         int
	branch, commit string
}

func (s *soak) newProject(r *rand.Rand) *soakProject {
	t := s.t
	p := &soakProject{s: s, rand: r, gitea: giteatest.Start(t, giteatest.Options{})}
	p.forgeLinks = s.serveForgeLinks(p.gitea.URL)
	p.repo = p.gitea.CreateRepo(t, "web")
	p.work = forgetest.NewClone(t, p.gitea.GitURL(p.repo, forgetest.Writer))
	must := func(input, command string) {
		if _, err := s.try(input, strings.Fields(command)...); err != nil {
			t.Fatal(err)
		}
	}
	must("", "env create sandbox --tier development")
	must("", "env create beta --tier development")
	must("", "env create prod --tier production")
	must(soakSecret, "secret set TOKEN")
	must(p.gitea.Config().Token, "forge add gitea --url http://"+forgeAddr)
	must("", "repo link http://"+forgeAddr+"/"+p.repo+" --poll 30s")
	for _, h := range s.hosts { // replicas spread only over hosts whose proxy runs
		until(t, "the proxy answers", func() bool {
			_, err := h.request(newHTTPClient(), http.MethodGet, "/.slipway/health")
			return err == nil
		})
	}
	must(strings.Replace(billingFile, "replicas: 2", "replicas: 1", 1), "deploy beta -f - --wait --image "+busyboxImage)
	must(billingFile, "deploy prod -f - --wait --image "+busyboxImage)
	// A private engine has none of the host's images, so the repository holds the only program.
	run(t, "sh", "-ec", `docker run --rm "$1" cat /bin/busybox > "$2" && chmod +x "$2"`, "sh", busyboxImage, p.work.Dir+"/busybox")
	p.work.Commit("Add the service", soakFiles)
	return p
}

// pushIfDue takes the developer's next action, about every 20 seconds.
func (p *soakProject) pushIfDue() {
	if p.due.IsZero() || time.Now().Before(p.due) {
		return
	}
	p.closePullIfVerified()
	switch n := p.rand.IntN(10); {
	case n < 2 && p.open == nil:
		p.openPull()
	case n == 2:
		p.pushMain(true)
	case n == 3: // two builds race for the pipeline
		p.pushMain(false)
		p.pushMain(false)
	default:
		p.pushMain(false)
	}
	p.due = time.Now().Add(12*time.Second + time.Duration(p.rand.IntN(16000))*time.Millisecond)
}

func (p *soakProject) push(branch string, broken bool) string {
	p.changes++
	result := "pass"
	if broken {
		result = "fail"
	}
	commit := p.work.Commit(fmt.Sprint("Change ", p.changes), map[string]string{"change": fmt.Sprintln(p.changes), "result": result})
	p.work.Push("HEAD:refs/heads/" + branch)
	p.s.record.Pushes = append(p.s.record.Pushes, soakcheck.Push{Branch: branch, Commit: commit, At: time.Now(), Broken: broken})
	p.s.say("  pushed %.8s to %s; its build must %s", commit, branch, result)
	return commit
}

func (p *soakProject) pushMain(broken bool) { p.push(soakcheck.Main, broken) }

func (p *soakProject) openPull() {
	p.pulls++
	p.open = &openPull{branch: fmt.Sprint("topic-", p.pulls)}
	p.open.commit = p.push(p.open.branch, false)
	p.work.Git("reset", "--hard", "HEAD^")
	p.open.number = p.gitea.OpenPullRequest(p.s.t, p.repo, forgetest.Writer, p.repo, p.open.branch, "Try a change")
}

// closePullIfVerified leaves a pull request open until its sandbox has passed, so a lost sandbox shows at the end.
func (p *soakProject) closePullIfVerified() {
	if p.open == nil {
		return
	}
	statuses := p.statuses(p.open.commit)
	if slices.Contains(statuses["default"], "success") && slices.Contains(statuses[soakcheck.Lint], "success") {
		p.gitea.ClosePullRequest(p.s.t, p.repo, p.open.number)
		p.work.Push(":refs/heads/" + p.open.branch)
		p.open = nil
	}
}

// statuses returns the states written for each workflow. Those of the sandbox are under the tenant's name.
func (p *soakProject) statuses(commit string) map[string][]string {
	states := map[string][]string{}
	for _, status := range p.gitea.Statuses(p.s.t, p.repo, commit) {
		if name, _, _ := strings.Cut(status.Name[strings.LastIndex(status.Name, "/")+1:], " "); !strings.HasPrefix(status.Description, "Skipped") {
			states[name] = append(states[name], status.State)
		}
	}
	return states
}

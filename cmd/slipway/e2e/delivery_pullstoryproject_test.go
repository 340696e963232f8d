//go:build e2e

package e2e

import (
	"fmt"
	"time"
)

// storyDockerfile records the commit in the image, beside the script that answers each request.
const storyDockerfile = `COPY index.cgi /www/cgi-bin/
ARG COMMIT
RUN chmod +x /www/cgi-bin/index.cgi && echo "$COMMIT" | cut -c1-12 > /commit
STOPSIGNAL SIGKILL
CMD ["httpd", "-f", "-p", "8080", "-h", "/www"]
`

// storyService is the part of the service file that both services have.
const storyService = `build:
  args: { COMMIT: "${{ run.sha }}" }
deploy:
  port: 8080
  public: true
  health: { interval: 200ms, healthy_after: 0 }
verify: smoke
pipeline: [beta, prod]
`

// storefrontSmoke retries, because a peer's verified release may still be starting for a new sandbox.
const storefrontSmoke = `steps:
  - id: probe
    timeout: 1m
    runs_in: environment
    image: ` + busybox + `
    run: |
      commit=$(echo "$SLIPWAY_SHA" | cut -c1-12)
      until wget -qO- http://storefront | grep "($commit); invoices" > /tmp/page; do sleep 1; done
      echo "in $SLIPWAY_ENVIRONMENT $SLIPWAY_SANDBOX: $(cat /tmp/page)"
`

// builtAt returns the text that a service of the story answers with, if it was built from a commit.
func builtAt(text, commit string) string { return text + " (" + commit[:12] + ")" }

// billingFiles returns a service that serves a page, and whose verification runs until a file exists.
func billingFiles(base, page, finish string) map[string]string {
	return map[string]string{
		"Dockerfile":            "FROM " + base + "\n" + storyDockerfile,
		"index.cgi":             "#!/bin/sh\necho\necho \"" + page + " ($(cat /commit))\"\n",
		".slipway/service.yaml": "service: billing\n" + storyService + "allow: [shop/storefront]\n",
		".slipway/smoke.yaml":   `steps: [{ id: tests, executor: process, checkout: false, run: "until test -e ` + finish + `; do sleep 0.2; done" }]`,
	}
}

// storefrontFiles returns a service that calls billing for each request.
func storefrontFiles(base, greeting string) map[string]string {
	return map[string]string{
		"Dockerfile":          "FROM " + base + "\n" + storyDockerfile,
		"index.cgi":           "#!/bin/sh\necho\necho \"" + greeting + " ($(cat /commit)); $(wget -qO- http://billing)\"\n",
		".slipway/smoke.yaml": storefrontSmoke,
		".slipway/service.yaml": "service: storefront\n" + storyService + `peers: [billing]
environments:
  sandbox: { from: pull_request, peers_from: beta }
`,
	}
}

// commitTo is push with a commit message.
func (p *project) commitTo(branch, message string, files map[string]string) string {
	p.t.Helper()
	commit := p.work.Commit(message, files)
	p.work.Push("HEAD:refs/heads/" + branch)
	return commit
}

type promotionJSON struct {
	ID, Release, State, Message string
	Done                        bool
	Deployment                  int
	BuildRun                    string    `json:"build_run"`
	VerifyRun                   string    `json:"verify_run"`
	FinishedAt                  time.Time `json:"finished_at"`
}

// awaitPromotion waits until the promotion of a commit has a state, and fails if it ends in another.
func (p *project) awaitPromotion(environment, commit, state string) (found promotionJSON) {
	p.t.Helper()
	poll(p.t, fmt.Sprintf("the promotion of %s to %s is %s", commit, environment, state), func() bool {
		var list struct{ Promotions []promotionJSON }
		err := p.f.api().call("PromotionService/ListPromotions", map[string]string{"environment": environment, "commit": commit}, &list)
		if err != nil || len(list.Promotions) == 0 {
			return false
		}
		if found = list.Promotions[0]; found.Done && found.State != state {
			p.t.Fatalf("want a promotion to %s that is %s: %+v", environment, state, found)
		}
		return found.State == state
	})
	return found
}

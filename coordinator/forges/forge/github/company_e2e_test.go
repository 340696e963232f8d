//go:build e2e

package github_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/github/githubtest"
	"github.com/slipway-ci/slipway/coordinator/forges/leadertest"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/shared/ci"
)

// company is a leader's loops and a GitHub App on a virtual clock. The test plays the users and the agents.
type company struct {
	*testing.T
	*leadertest.Leader
	github githubtest.Virtual
	polls  bool
}

// inCompany runs a test once with webhooks and once polling.
func inCompany(t *testing.T, test func(*company)) {
	t.Parallel()
	githubtest.Examples(t) // loads the description outside of the virtual clock
	for name, polls := range map[string]bool{"webhooks": false, "polling": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &company{T: t, polls: polls}
				c.start()
				test(c)
			})
		})
	}
}

func (c *company) start() {
	c.github = githubtest.NewVirtual(c, githubtest.App, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { c.Webhooks.ServeHTTP(w, r) }))
	c.Leader = leadertest.Start(c.T, func(cfg forge.Config) (forge.Forge, error) { return github.NewOn(c.github, cfg) })
	cfg := c.github.Config()
	_, err := c.Links.AddForge(c.Context(), links.ForgeRequest{Kind: "github", URL: cfg.URL, AppID: cfg.AppID, Credential: cfg.AppKey})
	c.check(err)
}

func (c *company) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// pass lets time go by and the loops finish their work.
func (*company) pass(d time.Duration) {
	<-time.After(d)
	synctest.Wait()
}

// settle waits for a poll and the reports that follow it.
func (c *company) settle() { c.pass(links.DefaultPoll + 15*time.Second) }

// workflow returns a workflow file with some steps.
func workflow(on string, steps int, stepKeys string) string {
	text := "on: " + on + "\ntimeout: 1h\nsteps:\n"
	for i := range steps {
		text += fmt.Sprintf("  - { id: s%d, run: make, image: 'go:1'%s }\n", i, stepKeys)
	}
	return text
}

// addRepo creates a repository and a tenant of that name, and links them. The repository has these files and some closed pull requests.
func (c *company) addRepo(name string, closedPulls int, files map[string]string) *ci.Repo {
	c.Helper()
	repo := c.github.CreateRepo(c, name)
	c.github.Push(c, repo, forgetest.Owner, "main", files)
	c.github.AddClosedPullRequests(repo, forgetest.Writer, closedPulls)
	c.AddTenant(ci.TenantID(name))
	link, err := c.Links.Link(c.Context(), links.LinkRequest{
		Actor: ci.Actor{Kind: ci.ActorUser, Name: "admin"}, Tenant: ci.TenantID(name), ClusterAdmin: true, URL: c.github.URL + "/" + repo,
		NoWebhook: c.polls, Actions: new(files[".github/workflows/test.yml"] != ""),
	})
	c.check(err)
	c.pass(time.Second)
	return link
}

// comment returns Slipway's comments on a pull request as one text.
func (c *company) comment(repo string, pull int) (text string) {
	for _, comment := range c.github.Comments(c, repo, pull) {
		if strings.HasPrefix(comment.Author.Login, forgetest.BotLogin) {
			text += comment.Body
		}
	}
	return text
}

// conclusion returns the conclusion of a commit's latest check run, which is empty while it has none.
func (c *company) conclusion(repo, commit string) string {
	checks := c.github.Checks(c, repo, commit)
	if len(checks) == 0 {
		return ""
	}
	return checks[len(checks)-1].Conclusion
}

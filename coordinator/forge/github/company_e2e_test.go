//go:build e2e

package github_test

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forge"
	"github.com/slipway-ci/slipway/coordinator/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forge/github"
	"github.com/slipway-ci/slipway/coordinator/forge/github/githubtest"
	"github.com/slipway-ci/slipway/coordinator/internal/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/links"
	"github.com/slipway-ci/slipway/coordinator/report"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/coordinator/submit"
	"github.com/slipway-ci/slipway/coordinator/trigger"
	"github.com/slipway-ci/slipway/coordinator/webhook"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

// company is a leader's loops and a GitHub App on a virtual clock. The test plays the users and the agents.
type company struct {
	*testing.T
	statetest.Proposer
	github   githubtest.Virtual
	links    *links.Service
	triggers *trigger.Service
	hooks    http.Handler
	polls    bool
}

// inCompany runs a test once with webhooks and once polling.
func inCompany(t *testing.T, test func(*company)) {
	t.Parallel()
	githubtest.Examples(t) // loads the description outside of the virtual clock
	for name, polls := range map[string]bool{"webhooks": false, "polling": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := &company{T: t, polls: polls}
				tasks := c.start()
				defer func() { c.check(tasks.Stop()) }()
				test(c)
			})
		})
	}
}

func (c *company) start() *lifecycle.Tasks {
	c.Store = state.New()
	c.github = githubtest.NewVirtual(c, githubtest.App, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { c.hooks.ServeHTTP(w, r) }))
	c.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	c.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	c.links = links.New(links.Config{
		Store: c.Store, Proposer: c, Vault: plainVault{}, PublicURL: "https://ci.test", Log: slog.New(slog.DiscardHandler),
		Driver: func(cfg forge.Config) (forge.Forge, error) { return github.NewOn(c.github, cfg) },
	})
	archived := func(_ context.Context, _ ci.TenantID, id ci.RunID) (*ci.Run, error) {
		return nil, ci.Errorf(ci.NotFound, "no run %s", id)
	}
	c.triggers = trigger.New(trigger.Config{
		Store: c.Store, Proposer: c, Links: c.links, Archived: archived, Submitter: submit.New(submit.Config{Store: c.Store, Proposer: c}),
	})
	c.triggers.Handle(func(context.Context, links.Command) (links.Reply, error) {
		return links.Reply{Summary: "answered", Markdown: "The answer to the command."}, nil
	})
	c.hooks = webhook.New(webhook.Config{
		Store: c.Store, Proposer: c, Links: c.links, Current: func(context.Context) error { return nil }, Refused: func(context.Context, string, string) {},
	})
	cfg := c.github.Config()
	_, err := c.links.AddForge(c.Context(), links.ForgeRequest{Kind: "github", URL: cfg.URL, AppID: cfg.AppID, Credential: cfg.AppKey})
	c.check(err)
	tasks := lifecycle.NewTasks(context.Background())
	for _, loop := range []func(context.Context) error{
		c.triggers.Run, report.New(report.Config{Store: c.Store, Proposer: c, Links: c.links, Archived: archived}).Run,
	} {
		tasks.Go("leader", func(ctx context.Context) {
			if err := loop(ctx); err != nil {
				c.Error(err)
			}
		})
	}
	return tasks
}

type plainVault struct{}

func (plainVault) Seal(_ context.Context, _ ci.TenantID, _ string, plaintext []byte) (ci.Sealed, error) {
	return ci.Sealed{Data: plaintext}, nil
}

func (plainVault) Open(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) {
	return s.Data, nil
}

func (plainVault) GitCredential(context.Context, ci.TenantID, string) (*ci.GitCredential, error) {
	return nil, nil
}

func (c *company) check(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

func (c *company) must(op state.Op) {
	c.Helper()
	_, err := c.Propose(c.Context(), state.Command{Actor: ci.System, Op: op})
	c.check(err)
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

// addRepo creates and links a repository with these files and some closed pull requests.
func (c *company) addRepo(name string, closedPulls int, files map[string]string) *ci.Repo {
	c.Helper()
	repo := c.github.CreateRepo(c, name)
	c.github.Push(c, repo, forgetest.Owner, "main", files)
	c.github.AddClosedPullRequests(repo, forgetest.Writer, closedPulls)
	link, err := c.links.Link(c.Context(), links.LinkRequest{
		Actor: ci.Actor{Kind: ci.ActorUser, Name: "admin"}, Tenant: "shop", ClusterAdmin: true, URL: c.github.URL + "/" + repo,
		NoWebhook: c.polls, Actions: new(files[".github/workflows/test.yml"] != ""),
	})
	c.check(err)
	c.pass(time.Second)
	return link
}

// endStep finishes a step as the engine would. A step without an attempt cannot pass, so it fails softly instead.
func (c *company) endStep(run ci.RunID, step int, failed bool) {
	c.Helper()
	s := c.Store.View().Run(run).Steps[step]
	end := &state.EndStep{Run: run, Step: s.ID, Generation: s.Generation, State: ci.StepSoftFailed}
	if failed {
		end.State = ci.StepFailed
	}
	c.must(end)
}

// passRun finishes a run whose steps all pass.
func (c *company) passRun(run ci.RunID) {
	c.Helper()
	for step := range c.Store.View().Run(run).Steps {
		c.endStep(run, step, false)
	}
	c.must(&state.SetRun{Run: run, State: ci.RunPassed})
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

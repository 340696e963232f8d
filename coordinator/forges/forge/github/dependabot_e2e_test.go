//go:build e2e

package github_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/dependabot"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// What Dependabot pushes is untrusted for each event and kind of workflow, until a maintainer allows that commit.
func TestE2EGitHubDependabot(t *testing.T) {
	inCompany(t, func(c *company) {
		link := c.addRepo("api", 0, map[string]string{
			".slipway/ci.yaml": workflow("[push, pull_request]", 1, ""),
			".github/workflows/test.yml": "on: [push, pull_request]\n" +
				"jobs: { test: { runs-on: ubuntu-latest, container: 'go:1', steps: [{ run: make }] } }\n",
		})
		seen := 0
		// expect checks the runs that have started since its last call.
		expect := func(what string, count int, trust ci.Trust) (runs []*ci.Run) {
			t.Helper()
			c.settle()
			c.Store.View().RunsDesc("", func(r *ci.Run) bool { runs = append(runs, r); return true })
			runs, seen = runs[:len(runs)-seen], len(runs)
			if len(runs) != count {
				t.Fatalf("%s: %d new runs, want %d; deliveries: %v", what, len(runs), count, outcomes(c, link))
			}
			for _, r := range runs {
				explained := slices.ContainsFunc(r.Warnings, func(w ci.Warning) bool { return strings.Contains(w.Message, "/ok-to-test "+r.Source.SHA) })
				if r.Trust != trust || explained != (trust == ci.TrustUntrusted) {
					t.Errorf("%s: %s of %s is %s with the warnings %v, want %s", what, r.Trigger.Event, r.Trigger.File, r.Trust, r.Warnings, trust)
				}
			}
			return runs
		}
		push := func(login, branch string) string {
			return c.github.Push(c, link.Name, login, branch, map[string]string{"go.sum": branch + strings.Repeat("\n", seen)})
		}

		expectManual := func(ref string, trust ci.Trust) {
			t.Helper()
			found, err := c.Triggers.Find(c.Context(), trigger.Lookup{Tenant: link.Tenant, URL: string(link.ID), Ref: ref})
			c.check(err)
			if found.Request.Trust != trust {
				t.Errorf("a manual run of %s is %s, want %s", ref, found.Request.Trust, trust)
			}
		}

		// The name of the branch decides nothing.
		first := push(dependabot.Login, "update")
		expectManual("update", ci.TrustUntrusted) // before Slipway has seen the push
		expect("the branch", 2, ci.TrustUntrusted)
		expectManual("update", ci.TrustUntrusted)
		expectManual(first, ci.TrustUntrusted)
		pull := c.github.OpenPullRequest(c, link.Name, dependabot.Login, link.Name, "update", "Update a module")
		untrusted := expect("the pull request", 2, ci.TrustUntrusted)
		if comment := c.comment(link.Name, pull); !strings.Contains(comment, "/ok-to-test "+first) {
			t.Errorf("the comment does not say how to allow the commit:\n%s", comment)
		}

		c.github.AddComment(c, link.Name, pull, forgetest.Reader, "/ok-to-test "+first)
		expect("a reader's command", 0, "")
		c.github.AddComment(c, link.Name, pull, forgetest.Writer, "/ok-to-test "+first)
		for _, r := range expect("a maintainer's command", 4, ci.TrustMember) {
			if r.Trigger.Login != dependabot.Login {
				t.Errorf("the actor of the allowed %s is %q", r.Trigger.Event, r.Trigger.Login)
			}
		}
		expectManual("update", ci.TrustMember)
		for _, r := range untrusted {
			if now := c.Store.View().Run(r.ID); now.Cancel == nil && !now.State.Terminal() {
				t.Errorf("the replaced run of %s continues", r.Trigger.File)
			}
		}
		c.github.AddComment(c, link.Name, pull, forgetest.Writer, "/ok-to-test "+first)
		expect("the same command again", 0, "")

		push(dependabot.Login, "update")
		expect("the next commit", 4, ci.TrustUntrusted)
		c.github.AddComment(c, link.Name, pull, forgetest.Writer, "/ok-to-test "+first)
		expect("a command for the earlier commit", 0, "")
		push(forgetest.Writer, "update")
		expect("a maintainer's fix", 4, ci.TrustMember)

		push(forgetest.Writer, "dependabot/by-hand")
		c.github.OpenPullRequest(c, link.Name, forgetest.Writer, link.Name, "dependabot/by-hand", "Update another")
		expect("a maintainer's pull request", 4, ci.TrustMember)
		push(dependabot.Login, "dependabot/by-hand")
		expect("Dependabot's push to it", 4, ci.TrustUntrusted)

		push(dependabot.Login, "main")
		expect("Dependabot's push to the default branch", 2, ci.TrustUntrusted)
		expectManual("main", ci.TrustProtected)
		push(forgetest.Writer, "main")
		expect("a maintainer's push to it", 2, ci.TrustProtected)

		// A user who has checked out Dependabot's branch submits a workflow from the work tree.
		latest := push(dependabot.Login, "other")
		pushed := expect("another branch", 2, ci.TrustUntrusted)
		native := pushed[slices.IndexFunc(pushed, func(r *ci.Run) bool { return r.Actions == nil })]
		_, err := submit.New(submit.Config{Store: c.Store, Proposer: c}).Submit(c.Context(), submit.Request{
			Tenant: link.Tenant, Actor: ci.Actor{Kind: ci.ActorUser, Name: "ann"}, Workflow: native.Workflow,
			Source: ci.Source{Repo: native.Source.Repo, SHA: latest},
		})
		c.check(err)
		expect("a submitted workflow", 1, ci.TrustUntrusted)
	})
}

func outcomes(c *company, link *ci.Repo) (lines []string) {
	for _, d := range c.Store.View().Deliveries(link.ID) {
		lines = append(lines, d.Outcome...)
	}
	return lines
}

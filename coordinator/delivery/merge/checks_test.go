package merge_test

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func (b *bed) linkDir(tenant ci.TenantID, dir string) {
	b.Helper()
	link, err := b.links.Link(b.Context(), links.LinkRequest{Tenant: tenant, ClusterAdmin: true, URL: "https://forge.test/" + repo, Dir: dir})
	b.check(err)
	b.link = link
}

func TestEachDirectoryAnswersForItself(t *testing.T) {
	main := files{
		"api/.slipway/test.yaml": onPull, "api/.slipway/service.yaml": "{ service: api, sources: [lib], deploy: {} }", "api/main": "1",
		"web/.slipway/test.yaml": onPull, "web/main": "1",
		"docs/.slipway/spelling.yaml": "{ on: { push: [main] }, steps: [{ image: x, run: x }] }",
		"broken/.slipway/test.yaml":   "steps: [",
	}
	for _, c := range []struct {
		name   string
		change files
		runs   int
		want   policy.PullState
		text   string
	}{
		{"a library", files{"lib/rate": "2"}, 1, policy.PullMerged, "check test passed"},
		{"no service", files{"README": "2"}, 0, policy.PullMerged, "was not needed"},
		{"a deleted workflow", files{"web/.slipway/test.yaml": ""}, 0, policy.PullWaiting, "of web is not a pull request workflow"},
		{"a retired service", files{"web/.slipway/test.yaml": "", "web/main": ""}, 0, policy.PullMerged, "was not needed"},
		{"a directory without the check", files{"docs/guide": "2"}, 0, policy.PullWaiting, "of docs is not a pull request workflow"},
		{"the directory with an invalid file", files{"broken/main": "2"}, 0, policy.PullWaiting, "of broken cannot run"},
		{
			"a filter that turns the check off",
			files{"web/.slipway/test.yaml": "{ on: { pull_request: [never] }, steps: [{ image: x, run: x }] }"},
			0, policy.PullWaiting, "did not run although its sources have changed",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, main, func(b *bed) {
				for _, dir := range []string{"api", "web", "docs"} {
					b.linkDir("shop", dir)
				}
				b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "bank"}})
				b.linkDir("bank", "broken")
				b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "new"}})
				b.linkDir("new", "later")
				b.policy("checks: [test], auto_merge: true")
				b.forge.Push(repo, "topic", c.change)
				b.deliver(b.forge.OpenPullRequest(repo, "ann", "topic"))
				for _, r := range b.runs(c.runs) {
					b.finish(r, ci.RunPassed)
				}
				b.want(1, c.want, c.text)
			})
		})
	}
}

func TestReviewThatArrivesBeforeThePush(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("approvals: 1")
		b.open("topic")
		b.forge.Push(repo, "topic", files{"more": "x"})
		review := b.forge.Review(repo, 1, "bob", true)
		review.Sender.Login = "bob"
		b.deliver(review)
		b.want(1, policy.PullWaiting, "1 of 1 approving")
		if r := b.runs(2)[1]; r.CreatedBy != ci.System || r.Trigger.Login != "ann" {
			b.Errorf("the run is attributed to %s and %s", r.CreatedBy, r.Trigger.Login)
		}
	})
}

func TestNothingLeftToMerge(t *testing.T) {
	run(t, files{"README": "x"}, func(b *bed) {
		b.start("approvals: 1, method: squash")
		b.open("topic")
		b.deliver(b.forge.Push(repo, "main", files{"topic": "new", "other": "x"}))
		b.deliver(b.forge.Review(repo, 1, "bob", true))
		b.say(1, "/merge")
		b.want(1, policy.PullRemoved, "main already has its changes")
	})
}

func TestMergeThatTheForgeLeavesOpen(t *testing.T) {
	run(t, files{"README": "x"}, func(b *bed) {
		b.start("approvals: 1, auto_merge: true")
		head := b.open("topic")
		b.forge.Fail(func(method string) error {
			if method == "Merge" {
				return forge.ErrUnavailable
			}
			return nil
		})
		b.deliver(b.forge.Review(repo, 1, "bob", true))
		b.want(1, policy.PullMerging, "did not confirm")
		b.deliver(b.forge.SetRef(repo, "refs/heads/main", head))
		b.pass(10 * time.Second)
		b.want(1, policy.PullMerged, "the base branch has the merge")
		b.pass(time.Hour)
		b.want(1, policy.PullMerged, "the base branch has the merge")
	})
}

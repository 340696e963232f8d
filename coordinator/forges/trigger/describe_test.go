package trigger_test

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func TestRunsDescribeTheirCommit(t *testing.T) {
	run(t, files{ciFile: "on: { push: {}, pull_request: {}, schedule: [{ cron: '@hourly' }] }" + steps}, func(b *bed) {
		link := b.link()
		want := func(what string, c *ci.Change, sha, title string) {
			b.Helper()
			commit, err := b.forge.Commit(b.Context(), repo, sha)
			b.check(err)
			expected := ci.NewChange(ci.Change{Subject: commit.Message, Author: commit.Author, Title: title, Verified: true})
			if c == nil || c.Subject == "" || *c != *expected {
				b.Errorf("%s: the change is %+v, want %+v", what, c, expected)
			}
		}
		sha := b.push("main", files{"a": "1"})
		want("push", b.last(1).Change, sha, "")

		b.elect("https://ci.test")
		b.pass(time.Hour + time.Minute)
		want("schedule", b.last(2).Change, sha, "")

		b.push("topic", files{"a": "2"})
		opened := b.forge.OpenPullRequest(repo, "developer", "topic")
		head := b.deliver(opened)
		if want("pull request", b.last(4).Change, head, opened.PullRequest.Title); b.last(4).Change.Title == "" || b.last(4).Number != 4 {
			b.Errorf("the run of the pull request is number %d, %+v", b.last(4).Number, b.last(4).Change)
		}

		merged := b.forge.Push(repo, "merge", files{"a": "3"}).After
		pull := &policy.Pull{Number: 1, Head: head, Base: "main", Test: policy.Test{Commit: merged, BaseCommit: sha}}
		_, err := b.triggers.StartMergeTests(b.Context(), link.ID, pull, "refs/heads/merge")
		b.check(err)
		want("merge queue", b.last(5).Change, head, opened.PullRequest.Title)

		found, err := b.triggers.Find(b.Context(), trigger.Lookup{Tenant: "shop", URL: repoURL})
		b.check(err)
		want("manual", found.Request.Change, sha, "")
		verification, err := b.triggers.WorkflowAt(b.Context(), link.ID, ci.Source{SHA: sha}, "ci")
		b.check(err)
		want("verification", verification.Change, sha, "")

		unlinked, err := b.triggers.Find(b.Context(), trigger.Lookup{Tenant: "bank", URL: repo, AllTenants: true})
		b.check(err)
		if c := unlinked.Request.Change; c == nil || c.Verified {
			b.Errorf("a repository that is not linked gives %+v", c)
		}
	})
}

func TestBadgeFollowsOnlyTheDefaultBranch(t *testing.T) {
	run(t, files{ciFile: "on: [push, pull_request]" + steps}, func(b *bed) {
		link := b.link()
		want := func(why string, run ci.RunID, passed bool) {
			b.Helper()
			if got := state.BadgesOf(b.store.View()).ByID("id"); got.Run != run || got.Passed != passed {
				b.Errorf("%s: the badge is %+v", why, got)
			}
		}
		b.push("main", files{"a": "1"})
		first := b.last(1).ID
		b.finish(first, ci.RunPassed)
		b.must(&state.SetBadge{Repo: link.ID, File: ciFile, ID: "id"})
		want("enabled", first, true)

		b.push("topic", files{"a": "2"})
		b.finish(b.last(2).ID, ci.RunFailed)
		b.deliver(b.forge.OpenPullRequest(repo, "developer", "topic"))
		b.finish(b.last(3).ID, ci.RunFailed)
		b.push("main", files{"a": "3"})
		b.finish(b.last(4).ID, ci.RunCanceled)
		want("another branch, a pull request and a canceled run", first, true)

		b.push("main", files{"a": "4"})
		b.push("main", files{"a": "5"})
		older, newer := b.runs()[4].ID, b.last(6).ID
		b.finish(newer, ci.RunFailed)
		b.finish(older, ci.RunPassed)
		want("an older run finishes later", newer, false)
		b.must(&state.RetryRun{Run: newer, Mode: state.RetryFailed})
		b.finish(newer, ci.RunPassed)
		b.archive(newer)
		want("retried and archived", newer, true)

		b.must(&state.UnlinkRepo{ID: link.ID})
		if state.BadgesOf(b.store.View()).ByID("id") != nil {
			b.Error("the badge outlives its link")
		}
	})
}

package merge_test

import (
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func TestFailedTestIsShownAndRetried(t *testing.T) {
	for name, retry := range map[string]func(b *bed, head string){
		"comment": func(b *bed, _ string) { b.say(1, "/retry") },
		"button": func(b *bed, head string) {
			b.deliver(b.forge.RequestRerun(repo, "ann", forge.Rerun{Commit: head, Name: policy.PullStatus}))
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, files{ciFile: onPull}, func(b *bed) {
				b.start("checks: [ci]")
				head := b.open("topic")
				b.finish(b.runs(1)[0], ci.RunPassed)
				b.deliver(b.forge.Push(repo, "main", files{"newer": "x"}))
				b.say(1, "/merge")
				test := b.runs(2)[1]
				b.finish(test, ci.RunFailed)
				b.want(1, policy.PullRemoved, "workflow ci did not pass")
				if s := b.wantStatus(head, policy.PullStatus, forge.StateFailure); s.URL != "https://ci.test/runs/"+string(test.ID) {
					b.Errorf("the status links to %s", s.URL)
				}
				retry(b, head)
				b.want(1, policy.PullTesting, "")
				b.finish(b.runs(3)[2], ci.RunPassed)
				b.want(1, policy.PullMerged, "")
				b.wantStatus(head, policy.PullStatus, forge.StateSuccess)
			})
		})
	}
}

func TestRetryDoesNotUndoAWithdrawal(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("")
		head := b.open("topic")
		b.say(1, "/merge")
		b.say(1, "/merge cancel")
		b.finish(b.runs(1)[0], ci.RunFailed)
		b.say(1, "/retry")
		b.want(1, policy.PullRemoved, "withdrawn by")
		b.wantStatus(head, policy.PullStatus, forge.StateSuccess)
	})
}

func TestQueueDoesNotCancelTheOwnCheck(t *testing.T) {
	const group = "\nconcurrency: {group: '${{ workflow.name }}/${{ ref.name }}', on_conflict: cancel_running}"
	run(t, files{ciFile: onPull + group}, func(b *bed) {
		b.start("")
		head := b.open("topic")
		b.deliver(b.forge.Push(repo, "main", files{"newer": "x"}))
		b.say(1, "/merge")
		own := b.runs(1)[0]
		b.want(1, policy.PullTesting, "waiting for run "+string(own.ID))
		b.finish(own, ci.RunPassed)
		b.finish(b.runs(2)[1], ci.RunPassed)
		b.want(1, policy.PullMerged, "")
		b.wantStatus(head, pullCheck, forge.StateSuccess)
	})
}

func TestOutdatedBranchWaitsWithoutATest(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.forge.RequireUpToDate(repo, true)
		b.start("")
		b.open("first")
		head := b.open("second")
		b.say(1, "/merge")
		b.say(2, "/merge")
		b.want(2, policy.PullQueued, "")
		b.finish(b.runs(2)[1], ci.RunPassed)
		b.finish(b.runs(2)[0], ci.RunPassed)
		b.want(1, policy.PullMerged, "")
		b.pass(time.Hour)
		b.want(2, policy.PullWaiting, "update the branch: main requires branches to be up to date")
		if s := b.wantStatus(head, policy.PullStatus, forge.StateSuccess); !strings.HasPrefix(s.Description, "update the branch") {
			b.Errorf("the status says %q", s.Description)
		}
		b.runs(2)

		b.forge.RequireUpToDate(repo, false)
		b.pass(b.link.Poll)
		b.finish(b.runs(3)[2], ci.RunPassed)
		b.want(2, policy.PullMerged, "")
	})
}

func TestRulesetOfTheForgeIsReadBeforeTheTest(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.forbidden.Store("squash")
		b.start("method: squash")
		head := b.open("topic")
		b.forge.Push(repo, "main", files{"later": "a change that a test of the queue would include"})
		b.say(1, "/merge")
		b.pass(time.Hour)
		b.want(1, policy.PullWaiting, "the ruleset forbids squash")
		status := b.wantStatus(head, policy.PullStatus, forge.StateSuccess)
		if !strings.Contains(status.Description, "ruleset") {
			b.Errorf("the status says %q", status.Description)
		}
		b.runs(1)

		b.forbidden.Store("merge")
		b.pass(b.link.Poll)
		b.finish(b.runs(2)[1], ci.RunPassed)
		b.want(1, policy.PullMerged, "")
	})
}

func TestClosingCancelsRuns(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("")
		b.open("topic")
		b.open("other")
		b.forge.Push(repo, "topic", files{"a": "a"})
		b.deliver(b.forge.PullRequestEvent(repo, 1, forge.ActionSynchronize))
		b.deliver(b.forge.ClosePullRequest(repo, 1))
		for _, r := range b.runs(3) {
			if (r.Cancel != nil) != (r.Trigger.PullRequest == 1) {
				b.Errorf("a run of pull request %d is %s", r.Trigger.PullRequest, r.State)
			}
		}
	})
}

func TestSquashAfterARename(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("method: squash")
		head := b.open("topic")
		b.forge.Describe(repo, 1, "Why it is needed.")
		b.say(1, "/merge")
		b.forge.Rename(repo, "acme/renamed")
		b.finish(b.runs(1)[0], ci.RunPassed)
		b.wantStatus(head, pullCheck, forge.StateSuccess)
		commit, err := b.forge.Commit(b.Context(), repo, b.want(1, policy.PullMerged, "").MergeCommit)
		if err != nil || commit.Message != "Merge topic (#1)\n\nWhy it is needed." {
			b.Errorf("the message is %q: %v", commit.Message, err)
		}
	})
}

func TestPolicyFollowsARename(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("")
		b.must(&state.RaiseLevel{Level: state.Level})
		b.policy("approvals: 1}\napplies: {repo: " + repo)
		b.open("topic")
		b.forge.Rename(repo, "acme/renamed")
		b.deliver(b.forge.AddComment("acme/renamed", 1, "ann", "/why"))
		b.deliver(b.forge.Push("acme/renamed", "topic", files{"a": "b"}))
		if name := b.store.View().Repo(b.link.ID).Name; name != "acme/renamed" {
			b.Fatalf("the link is named %s", name)
		}
		b.want(1, policy.PullWaiting, "")
	})
}

func TestDeliveryFindsARenamedRepository(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("")
		b.forge.Rename(repo, "acme/renamed")
		b.forge.Push(repo, "topic", files{"a": "a"})
		b.deliver(b.forge.OpenPullRequest("acme/renamed", "ann", "topic"))
		if url := b.runs(1)[0].Source.Repo; url != "https://forge.test/acme/renamed.git" {
			b.Errorf("the run checks out %s", url)
		}
	})
}

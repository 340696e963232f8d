package merge_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func TestRetargetVoidsApprovalAndRun(t *testing.T) {
	for name, retarget := range map[string]func(*bed){
		"delivered": func(b *bed) {
			b.deliver(b.forge.Retarget(repo, 1, "other"))
			b.finish(b.runs(2)[1], ci.RunPassed)
			b.deliver(b.forge.Retarget(repo, 1, "main"))
		},
		"there and back": func(b *bed) {
			b.forge.Retarget(repo, 1, "other")
			b.deliver(b.forge.Retarget(repo, 1, "main"))
		},
		"while Slipway is down": func(b *bed) {
			b.stop()
			b.pass(2 * time.Hour)
			b.forge.Retarget(repo, 1, "other")
			b.forge.Retarget(repo, 1, "main")
			b.elect()
			b.pass(3 * time.Second)
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, files{ciFile: onPull}, func(b *bed) {
				b.forge.Push(repo, "other", nil)
				b.start("approvals: 1, checks: [ci]")
				head := b.open("topic")
				b.finish(b.runs(1)[0], ci.RunPassed)
				b.deliver(b.forge.Review(repo, 1, "bob", true))
				b.wantStatus(head, policy.PullStatus, forge.StateSuccess)

				retarget(b)
				b.want(1, policy.PullWaiting, "bob approved before the base branch changed")
				b.want(1, policy.PullWaiting, "check ci is running")
				b.wantStatus(head, policy.PullStatus, forge.StatePending)
				b.wantStatus(head, pullCheck, forge.StatePending)
				b.deliver(b.forge.Review(repo, 1, "bob", true))
				b.want(1, policy.PullWaiting, "1 of 1 approving reviews")
			})
		})
	}
}

func TestRetargetReplacesARunWithASkip(t *testing.T) {
	run(t, files{ciFile: "on: {pull_request: {branches: [main]}}" + steps}, func(b *bed) {
		b.forge.Push(repo, "other", nil)
		b.start("")
		head := b.open("topic")
		b.deliver(b.forge.Retarget(repo, 1, "other"))
		if r := b.runs(1)[0]; r.Cancel == nil {
			b.Fatalf("the run for the former base is %s", r.State)
		}
		b.finish(b.runs(1)[0], ci.RunCanceled)
		b.wantStatus(head, pullCheck, forge.StateSkipped)
	})
}

func TestPushersDoNotApprove(t *testing.T) {
	run(t, nil, func(b *bed) {
		b.start("approvals: 1")
		b.forge.Grant(repo, "di", forge.PermissionWrite)
		push := b.forge.Push(repo, "topic", files{"a": "a"})
		push.Sender.Login = "bob"
		b.deliver(push)
		b.open("topic")
		b.forge.AddPusher(repo, 1, "cy") // its webhook was lost
		b.forge.Review(repo, 1, "bob", true)
		b.deliver(b.forge.Review(repo, 1, "cy", true))
		b.want(1, policy.PullWaiting, "not counted: bob is an author, cy is an author")
		b.deliver(b.forge.Review(repo, 1, "di", true))
		b.say(1, "/merge")
		merged := b.want(1, policy.PullMerged, "").MergeCommit
		b.deliver(b.forge.PullRequestEvent(repo, 1, forge.ActionClosed))
		logins := b.store.View().MergedContributors(b.link, []string{merged})
		if slices.Sort(logins); !slices.Equal(slices.Compact(logins), []string{"ann", "bob", "cy"}) {
			b.Errorf("a promotion of the merge would exclude %v", logins)
		}
	})
}

func TestHiddenAccessFailsSafe(t *testing.T) {
	run(t, nil, func(b *bed) {
		b.start("approvals: 1")
		b.open("topic")
		b.forge.Fail(func(method string) error {
			if method == "Permission" {
				return fmt.Errorf("%w: the team is hidden", forge.ErrHidden)
			}
			return nil
		})
		b.forge.Review(repo, 1, "bob", true)
		b.deliver(b.forge.Review(repo, 1, "cy", false))
		b.want(1, policy.PullWaiting, "0 of 1 approving reviews; not counted: the access of bob is unknown (the team is hidden)")
		b.want(1, policy.PullWaiting, "changes requested by cy; counted because the access of cy is unknown")
		b.say(1, "/merge")
		if replies := b.store.View().Head(b.link.ID, ci.PullRef(1)).Pull.Replies; len(replies) != 1 ||
			replies[0] != "/merge by ann: refused: this needs write access to the repository: access denied: the team is hidden" {
			b.Errorf("replies: %q", replies)
		}
	})
}

func TestInvalidCodeOwnersLinesAreShown(t *testing.T) {
	run(t, files{"CODEOWNERS": "/app/[id]/ @cy\n!x @cy\ntopic @bob\n"}, func(b *bed) {
		b.start("code_owners: true")
		b.open("topic")
		b.deliver(b.forge.Review(repo, 1, "bob", true))
		b.want(1, policy.PullWaiting, "approved by the code owners; skipped in CODEOWNERS: line 2 (a pattern cannot be negated)")
	})
}

func TestAutoMergeWithoutCodeOwnersNeedsAReview(t *testing.T) {
	t.Run("no file", func(t *testing.T) {
		run(t, nil, func(b *bed) {
			b.start("code_owners: true, auto_merge: true")
			b.open("topic")
			b.want(1, policy.PullWaiting, "the base branch has no CODEOWNERS file")
			b.deliver(b.forge.Review(repo, 1, "bob", true))
			b.want(1, policy.PullMerged, "")
		})
	})
	t.Run("a path without an owner", func(t *testing.T) {
		run(t, files{"CODEOWNERS": "* @bob\ntopic\n"}, func(b *bed) {
			b.start("code_owners: true, auto_merge: true")
			b.open("topic")
			b.want(1, policy.PullMerged, "")
		})
	})
	t.Run("merges on request", func(t *testing.T) {
		run(t, nil, func(b *bed) {
			b.start("code_owners: true")
			b.open("topic")
			b.want(1, policy.PullWaiting, "no changed file has a code owner")
		})
	})
}

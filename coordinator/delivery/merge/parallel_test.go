package merge_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// queue queues n pull requests that are behind main and whose own runs have passed.
func (b *bed) queue(n int) {
	for i := range n {
		b.open(fmt.Sprint("topic", i+1))
		b.finish(b.runs(i + 1)[i], ci.RunPassed)
	}
	b.deliver(b.forge.Push(repo, "main", files{"newer": "x"}))
	for i := range n {
		b.say(i+1, "/merge")
	}
}

// test returns the run of a pull request that is tested behind these others.
func (b *bed) test(number int, ahead ...int) *ci.Run {
	b.Helper()
	t := b.want(number, policy.PullTesting, "").Test
	if !slices.Equal(t.Ahead, ahead) || len(t.Runs) != 1 {
		b.Fatalf("the test of %d is %+v, want one run behind %v", number, t, ahead)
	}
	return b.store.View().Run(t.Runs[0].Run)
}

func TestFailureRetestsOnlyThoseBehind(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("parallel: 3, method: rebase, notify: {slack: '#ci', events: [merge.failed]}")
		b.queue(4)
		b.want(4, policy.PullQueued, "")
		obsolete := b.test(3, 1, 2)
		b.finish(b.test(2, 1), ci.RunFailed)
		if b.store.View().Run(obsolete.ID).Cancel == nil {
			b.Error("the run behind the failure was not canceled")
		}
		b.want(2, policy.PullTesting, "")
		b.finish(b.test(4, 1, 3), ci.RunPassed)
		b.finish(b.test(3, 1), ci.RunPassed)
		b.elect()
		b.finish(b.test(1), ci.RunPassed)
		b.want(2, policy.PullRemoved, "workflow ci did not pass")
		if p := b.want(4, policy.PullMerged, ""); p.Mismatch {
			b.Error(p.Message)
		}
		b.runs(4 + 5)
		if sent := state.MergeNotifications(b.store.View(), b.link); len(sent) != 1 || sent[0].Merge.Number != 2 {
			b.Errorf("the notifications are %+v", sent)
		}
	})
}

func TestParallelTestsWaitForTheirGroup(t *testing.T) {
	run(t, files{ciFile: onPull + "\nconcurrency: {group: shared, on_conflict: cancel_running}"}, func(b *bed) {
		b.start("parallel: 3")
		b.queue(2)
		b.open("other")
		if first, second := b.test(1), b.test(2, 1); first.Cancel != nil || second.Cancel != nil || !second.Held {
			b.Errorf("the runs are %s and %s", first.State, second.State)
		}
	})
}

//test:norace // seven hours of virtual time; the other tests cover the same loop
func TestPriorityAndPause(t *testing.T) {
	testkit.Integration(t)
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("parallel: 2")
		b.queue(4)
		b.say(4, "/merge high")
		b.test(2, 1)
		if position := b.want(4, policy.PullQueued, "").Position(b.store.View().Pulls(b.link)); position != 3 {
			b.Errorf("a high priority gives position %d", position)
		}
		b.say(3, "/merge urgent")
		b.test(1, 3)
		b.want(2, policy.PullQueued, "")
		b.say(3, "/merge normal")
		b.say(2, "/merge pause release freeze")
		b.finish(b.test(3), ci.RunPassed)
		b.elect()
		b.pass(7 * time.Hour)
		head := b.want(3, policy.PullTesting, "").Head
		if s := b.wantStatus(head, policy.PullStatus, forge.StateSuccess); !strings.Contains(s.Description, "ann: release freeze") {
			b.Errorf("the status says %q", s.Description)
		}
		b.say(2, "/merge resume")
		b.want(3, policy.PullMerged, "")
	})
}

func TestTrustedTestWaitsBehindFork(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("parallel: 3")
		b.deliver(b.forge.OpenForkPullRequest(repo, "eve", "fork", files{"fork": "new"}))
		b.say(1, "/ok-to-test "+b.want(1, policy.PullWaiting, "").Head)
		b.open("trusted")
		b.deliver(b.forge.Push(repo, "main", files{"newer": "x"}))
		b.say(1, "/merge")
		b.say(2, "/merge")
		b.want(2, policy.PullQueued, "")

		b.say(2, "/merge urgent")
		if trusted, fork := b.test(2), b.test(1, 2); trusted.Trust != ci.TrustMember || fork.Trust != ci.TrustUntrusted {
			b.Errorf("the tests run as %s and %s", trusted.Trust, fork.Trust)
		}
	})
}

func TestPushDuringMergeIsReportedAsMismatch(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("parallel: 2, notify: {slack: '#ci'}")
		b.queue(2)
		b.finish(b.test(2, 1), ci.RunPassed)
		b.forge.Fail(func(method string) error {
			if method == "Merge" {
				b.forge.Push(repo, "main", files{"untested": "x"})
			}
			return nil
		})
		b.finish(b.test(1), ci.RunPassed)
		if p := b.want(1, policy.PullMerged, "does not have the tree of the tested commit"); !p.Mismatch {
			b.Error("the mismatch is not recorded")
		}
		if !slices.ContainsFunc(b.forge.Comments(repo, 1), func(c forge.Comment) bool { return strings.Contains(c.Body, "was not tested") }) {
			b.Error("no comment warns of the mismatch")
		}
		if sent := state.MergeNotifications(b.store.View(), b.link); len(sent) != 1 || sent[0].Event != ci.NotifyMergeMismatch {
			b.Errorf("the notifications are %+v", sent)
		}
		if b.test(2).State.Terminal() {
			b.Error("the pull request behind was not tested again")
		}
	})
}

package merge_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func (f ruledForge) DeleteMergedBranch(_ context.Context, _ string, p forge.PullRequest) error {
	if fault := f.bed.deletionFault.Swap(nil); fault != nil {
		return *fault
	}
	f.bed.deleted.Store(p.HeadBranch, true)
	return nil
}

func TestFailureInTheQueueIsExplained(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("parallel: 2")
		b.queue(2)
		front, behind := b.test(1), b.test(2, 1)
		b.finish(behind, ci.RunFailed)
		b.wantCommentOn(2, "**Waiting**", "https://ci.test/runs/"+string(behind.ID), "| `test` | failed |")
		b.finish(front, ci.RunFailed)
		b.wantCommentOn(1, "**Removed from the queue**", "https://ci.test/runs/"+string(front.ID), "| `test` | failed |")
	})
}

func TestOnlyUrgentPassesAPause(t *testing.T) {
	for _, rules := range []string{"", "parallel: 2"} {
		t.Run(rules, func(t *testing.T) {
			run(t, files{ciFile: onPull}, func(b *bed) {
				const last = policy.MaxOvertaken + 2
				b.start(rules)
				b.queue(last)
				b.say(1, "/merge pause incident")
				b.finish(b.test(1), ci.RunPassed)
				for number := 2; number <= last; number++ {
					b.say(number, "/merge urgent")
					b.pass(10 * time.Second)
					b.finish(b.test(number), ci.RunPassed)
					b.want(number, policy.PullMerged, "")
				}
				b.finish(b.store.View().Run(b.want(1, policy.PullTesting, "").Test.Runs[0].Run), ci.RunPassed)
				b.pass(time.Minute)
				held := *b.want(1, policy.PullTesting, "")

				held.State, held.Unsettled = policy.PullMerging, time.Now()
				_, err := b.Propose(b.Context(), state.Command{Actor: ci.System, Op: &state.PutPull{Link: b.link.ID, Pull: held, PassesPause: true}})
				if ci.KindOf(err) != ci.Conflict {
					b.Errorf("the state lets a normal priority pass the pause: %v", err)
				}
			})
		})
	}
}

func TestBranchIsDeletedAfterTheQueuesMerge(t *testing.T) {
	byQueue := func(b *bed, _ string) { b.say(1, "/merge") }
	for name, tt := range map[string]struct {
		merge   func(b *bed, head string)
		fault   error
		deleted bool
		message string
	}{
		"a merge":   {merge: byQueue, deleted: true},
		"an outage": {merge: byQueue, fault: forge.ErrUnavailable, deleted: true},
		"a refusal": {merge: byQueue, fault: fmt.Errorf("%w: archived", forge.ErrInvalid), message: "its branch was not deleted"},
		"a merge by hand": {message: "outside the queue", merge: func(b *bed, head string) {
			b.check(b.forge.Merge(b.Context(), repo, 1, head, false))
			b.deliver(b.forge.PullRequestEvent(repo, 1, forge.ActionClosed))
		}},
		"a branch with a review policy": {merge: func(b *bed, _ string) {
			b.must(&state.ApplyPolicy{Policy: policy.Policy{Name: "topic", Applies: policy.Scope{Branches: []string{"topic"}}, Review: &policy.Review{}}})
			b.say(1, "/merge")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, files{ciFile: onPull}, func(b *bed) {
				b.start("")
				head := b.open("topic")
				b.finish(b.runs(1)[0], ci.RunPassed)
				if tt.fault != nil {
					b.deletionFault.Store(&tt.fault)
				}
				tt.merge(b, head)
				b.pass(time.Minute)
				b.want(1, policy.PullMerged, tt.message)
				if _, deleted := b.deleted.Load("topic"); deleted != tt.deleted {
					b.Errorf("deleted: %t, want %t", deleted, tt.deleted)
				}
			})
		})
	}
}

func TestMergedPullRequestKeepsItsTitle(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("auto_merge: true")
		b.open("topic")
		b.finish(b.runs(1)[0], ci.RunPassed)
		merged := b.want(1, policy.PullMerged, "")
		b.deliver(b.forge.PullRequestEvent(repo, 1, forge.ActionClosed))
		b.stop()
		b.pass(8 * 24 * time.Hour)
		b.must(&state.Tick{})
		v := b.store.View()
		if v.Head(b.link.ID, ci.PullRef(1)) != nil {
			b.Fatal("the head has not expired")
		}
		if title, author := v.PullTitle(b.link, 1); title == "" || title != merged.Title || author != "ann" {
			b.Errorf("the pull request is %q by %q", title, author)
		}
	})
}

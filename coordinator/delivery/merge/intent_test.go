package merge_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func (f ruledForge) PushedBefore(_ context.Context, _ string, p forge.PullRequest, c forge.Comment) (bool, error) {
	value, _ := f.bed.pushed.Load(p.HeadCommit)
	at, known := value.(time.Time)
	return known && at.Before(c.Created), nil
}

// amend pushes to the branch of pull request 1 without a webhook. The forge records the time.
func (b *bed) amend(content string) string {
	head := b.forge.Push(repo, "topic", files{"topic": content}).After
	b.pushed.Store(head, time.Now())
	return head
}

func (b *bed) wantCommentOn(number int, texts ...string) {
	b.Helper()
	comments := b.forge.Comments(repo, number)
	has := func(c forge.Comment) bool {
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(c.Body, text) })
	}
	if !slices.ContainsFunc(comments, has) {
		b.Errorf("no comment has %q: %+v", texts, comments)
	}
}

func TestLateCommentIsNotAboutALaterHead(t *testing.T) {
	for _, command := range []string{"/merge", "/merge urgent", "/skip test flaky", "/cancel", "/retry test"} {
		for name, pushSeenFirst := range map[string]bool{"comment first": false, "push first": true} {
			t.Run(command+", "+name, func(t *testing.T) {
				run(t, files{ciFile: onPull}, func(b *bed) {
					b.start("")
					b.open("topic")
					comment := b.forge.AddComment(repo, 1, "ann", command)
					b.pass(2 * time.Second)
					head := b.amend("unfinished")
					if pushSeenFirst {
						b.deliver(b.forge.PullRequestEvent(repo, 1, forge.ActionSynchronize))
					}
					b.deliver(comment)
					if p := b.want(1, policy.PullWaiting, ""); p.Head != head || p.RequestedBy != (ci.Actor{}) || p.Priority != "" {
						b.Errorf("the later head has a request: %+v", p)
					}
					if r := b.runs(2)[1]; r.Cancel != nil || r.Round > 1 || r.Steps[0].State.Terminal() {
						b.Errorf("the run of the later head was changed: %+v", r)
					}
					b.wantCommentOn(1, "the head may have moved", head)
				})
			})
		}
	}
}

func TestLateCommentAboutTheCurrentHeadIsExecuted(t *testing.T) {
	for name, command := range map[string]func(b *bed, head string) string{
		"the forge has recorded an earlier push": func(b *bed, _ string) string { b.pass(2 * time.Second); return "/merge" },
		"the comment names the commit":           func(_ *bed, head string) string { return "/merge " + head[:8] },
	} {
		t.Run(name, func(t *testing.T) {
			run(t, files{ciFile: onPull}, func(b *bed) {
				b.start("")
				b.open("topic")
				b.say(1, command(b, b.amend("finished")))
				b.finish(b.runs(2)[1], ci.RunPassed)
				b.want(1, policy.PullMerged, "")
			})
		})
	}
}

func TestLateMergeIsNotAboutALaterBase(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("")
		b.deliver(b.forge.Push(repo, "staging", files{"staging": "x"}))
		head := b.open("topic")
		b.deliver(b.forge.Retarget(repo, 1, "staging"))
		comment := b.forge.AddComment(repo, 1, "ann", "/merge "+head)
		b.pass(2 * time.Second)
		b.forge.Retarget(repo, 1, "main")
		b.deliver(comment)
		b.want(1, policy.PullWaiting, "")
		b.wantCommentOn(1, "the base branch may have changed")
	})
}

func TestWithdrawalLastsUntilMerge(t *testing.T) {
	run(t, files{ciFile: onPull}, func(b *bed) {
		b.start("auto_merge: true")
		b.open("topic")
		cancel := b.forge.AddComment(repo, 1, "ann", "/merge cancel")
		b.amend("rebased")
		b.deliver(cancel)
		b.want(1, policy.PullRemoved, "withdrawn by")

		b.amend("rebased again")
		b.deliver(b.forge.PullRequestEvent(repo, 1, forge.ActionSynchronize))
		b.elect()
		b.finish(b.runs(3)[2], ci.RunPassed)
		b.pass(time.Hour)
		b.want(1, policy.PullRemoved, "withdrawn by")
		b.wantCommentOn(1, "until a user comments `/merge`")

		b.say(1, "/merge")
		b.want(1, policy.PullMerged, "")
	})
}

func TestAnUnreadCommentStopsTheMerge(t *testing.T) {
	for _, command := range []string{"/merge cancel", "/merge Cancel, it breaks checkout", "/merge cancel.", "/merge pause: an incident"} {
		t.Run(command, func(t *testing.T) {
			run(t, files{ciFile: onPull}, func(b *bed) {
				b.start("auto_merge: true")
				b.open("topic")
				b.forge.AddComment(repo, 1, "ann", command) // its webhook is lost
				b.finish(b.runs(1)[0], ci.RunPassed)
				b.pass(time.Hour)
				if p := b.store.View().Pull(b.link, 1); p.State == policy.PullMerged {
					b.Fatal("the pull request was merged")
				}
				b.say(1, "/merge resume")
				b.say(1, "/merge")
				b.pass(time.Minute)
				b.want(1, policy.PullMerged, "")
			})
		})
	}
}

package trigger_test

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

func (b *bed) commitMarked(branch string) forge.Event {
	e := b.forge.Push(repo, branch, files{"version": "1"})
	b.forge.SetMessage(repo, e.After, "Release 1.0 [skip ci]")
	return e
}

func TestSkipCIOnAPush(t *testing.T) {
	run(t, files{ciFile: "on: [push, tag]" + steps}, func(b *bed) {
		b.link()
		commit := b.deliver(b.commitMarked("main"))
		b.last(0)
		b.wantOutcome("ci.yaml: not started: the commit message says [skip ci]")
		if statuses := b.forge.Statuses(repo, commit); len(statuses) > 0 {
			b.Errorf("statuses: %+v", statuses)
		}
		b.deliver(b.forge.SetRef(repo, "refs/tags/v1", commit))
		b.last(1)

		b.forge.Push(repo, "main", files{"a": "1"}) // its delivery is lost
		b.deliver(b.commitMarked("main"))
		b.last(2)
	})
}

func TestSkipCINeverPassesAPullRequest(t *testing.T) {
	run(t, onPull, func(b *bed) {
		b.link()
		commit := b.deliver(b.commitMarked("topic"))
		b.deliver(b.forge.OpenPullRequest(repo, "developer", "topic"))
		b.last(0)
		b.wantStatus(commit, pullCheck, forge.StatePending, "[skip ci]; comment /retry")
		b.say("maintainer", "/retry")
		b.last(1)
		b.wantStatus(commit, pullCheck, forge.StatePending, "Queued")
	})
}

func TestTagOfAFileIsIgnored(t *testing.T) {
	run(t, files{ciFile: "on: tag" + steps}, func(b *bed) {
		r := b.link()
		b.deliver(b.forge.SetRef(repo, "refs/tags/key", "0123456789012345678901234567890123456789"))
		b.last(0)
		b.wantOutcome("the tag does not name a commit")
		if problem := b.store.View().Repo(r.ID).ReadError; problem != "" {
			b.Error(problem)
		}
	})
}

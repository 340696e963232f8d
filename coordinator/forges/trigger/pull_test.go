package trigger_test

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

var onPull = files{ciFile: "on: pull_request" + steps}

// open opens the first pull request, from a branch, and returns its commit.
func (b *bed) open() string {
	b.Helper()
	b.forge.Push(repo, "topic", files{"a": "1"})
	return b.deliver(b.forge.OpenPullRequest(repo, "developer", "topic"))
}

func TestCommandsControlAPullRequest(t *testing.T) {
	run(t, onPull, func(b *bed) {
		b.link()
		commit, r := b.open(), b.last(1)
		if r.Trust != ci.TrustMember || r.Source.Branch != "topic" || r.Source.Ref != "refs/pull/1/head" {
			b.Errorf("the run is %+v", r)
		}
		b.finish(r.ID, ci.RunFailed)
		b.wantStatus(commit, pullCheck, forge.StateFailure, "")
		b.wantComment(commit, "| `test` | failed |", "https://ci.test/runs/"+string(r.ID))

		b.say("visitor", "/retry\n/skip test no\n/cancel")
		b.wantComment("/retry by visitor: refused: this needs write access", "/cancel by visitor: refused")
		b.wantStatus(commit, pullCheck, forge.StateFailure, "")

		b.archive(r.ID)
		b.say("maintainer", "Flaky.\r\n/RETRY\r\n")
		b.wantStatus(commit, pullCheck, forge.StateRunning, "")
		b.say("maintainer", "/cancel")
		if r := b.last(1); r.Round != 2 || r.State != ci.RunCanceling {
			b.Errorf("the run is %s in round %d", r.State, r.Round)
		}
		b.finish(r.ID, ci.RunCanceled)
		b.say("maintainer", "/retry tset\n/skip test\n/cancel")
		b.wantComment("has the step tset", "write /skip STEP REASON", "no run is active")
		b.say("maintainer", "/skip ci/test the mirror is down")
		b.finish(r.ID, ci.RunPassed)
		b.wantStatus(commit, pullCheck, forge.StateSuccess, "gitea/maintainer skipped test")
		b.wantComment("the mirror is down")
		b.contains("the audit log", b.audit(), "gitea/maintainer run.retry", "gitea/maintainer run.cancel", "gitea/maintainer step.skip")
	})
}

func TestCommentsThatAreNotExecuted(t *testing.T) {
	run(t, onPull, func(b *bed) {
		b.link()
		b.open()
		edited := b.forge.AddComment(repo, 1, "maintainer", "/retry")
		b.forge.EditComment(repo, edited.Comment.ID, "/cancel")
		b.deliver(edited)
		b.say("maintainer", "The log says:\n```\n/cancel\n```\n> /cancel")
		b.pass(2 * links.DefaultBackstop)
		if b.last(1).Cancel != nil {
			b.Error("the run was canceled")
		}
		b.deliver(b.forge.ClosePullRequest(repo, 1))
		b.say("maintainer", "/cancel")
		b.wantOutcome("the comment was edited", "the comment has no command", "ignored: the pull request is closed")
	})
}

func TestForksNeedApprovalOfEachCommit(t *testing.T) {
	run(t, files{ciFile: "on: pull_request\nconcurrency: deploy" + steps}, func(b *bed) {
		b.link()
		// The fork's own filter must not turn the check green.
		first := b.deliver(b.forge.OpenForkPullRequest(repo, "visitor", "main", files{ciFile: "on: {pull_request: {paths: [none]}}" + steps}))
		b.wantStatus(first, pullCheck, forge.StatePending, "/ok-to-test")
		b.wantComment("/ok-to-test " + first)
		b.say("visitor", "/ok-to-test")
		b.say("maintainer", "/retry")
		b.wantComment("needs /ok-to-test first")

		// The author pushes between the maintainer's comment and its delivery.
		late := b.forge.AddComment(repo, 1, "maintainer", "/ok-to-test")
		second := b.deliver(b.forge.PushToFork(repo, 1, files{ciFile: "on: pull_request\nconcurrency: deploy" + steps}))
		b.deliver(late)
		b.say("maintainer", "/ok-to-test "+first)
		b.last(0)
		b.wantComment("the head may have moved", "that is not the head")

		b.say("maintainer", "/ok-to-test")
		b.say("maintainer", "/ok-to-test "+second[:7])
		if r := b.last(1); r.Trust != ci.TrustUntrusted || r.Source.SHA != second || r.Source.Branch != "pull/1" || r.Group == "deploy" {
			b.Errorf("the run is %+v", r)
		}
		if n := strings.Count(b.audit(), "gitea/maintainer pull_request.approve"); n != 1 {
			b.Errorf("%d approvals in the audit log", n)
		}

		// Neither push is delivered. Only the comment that names the commit counts.
		third := b.forge.PushToFork(repo, 1, files{"b": "1"}).PullRequest.HeadCommit
		b.say("maintainer", "/ok-to-test")
		b.wantStatus(third, pullCheck, forge.StatePending, "/ok-to-test")
		fourth := b.forge.PushToFork(repo, 1, files{"b": "2"}).PullRequest.HeadCommit
		b.say("maintainer", "/ok-to-test "+fourth)
		if r := b.last(2); r.Source.SHA != fourth {
			b.Errorf("the run is of %s", r.Source.SHA)
		}
	})
}

func TestTheBaseBranchCanRefuseForks(t *testing.T) {
	run(t, files{ciFile: "on: {pull_request: {forks: never}}" + steps}, func(b *bed) {
		b.link()
		commit := b.deliver(b.forge.OpenForkPullRequest(repo, "visitor", "topic", onPull))
		b.say("maintainer", "/ok-to-test")
		b.last(0)
		b.wantStatus(commit, pullCheck, forge.StateSkipped, "does not run for forks")
	})
}

func TestRetryStartsWhatCouldNotStart(t *testing.T) {
	run(t, files{ciFile: "on: pull_request\nsteps: [{ run: make, image: 'go:1', docker: raw }]"}, func(b *bed) {
		b.forge.Push(repo, "topic", files{"a": "1"})
		commit := b.forge.OpenPullRequest(repo, "developer", "topic").PullRequest.HeadCommit
		b.link() // the pull request is older than the link
		b.say("maintainer", "/retry")
		b.wantStatus(commit, pullCheck, forge.StateFailure, "does not hold the grant")
		b.must(&state.SetGrant{Tenant: "shop", Grant: ci.GrantDockerRaw, Held: true})
		b.say("maintainer", "/retry")
		b.wantStatus(commit, pullCheck, forge.StatePending, "Queued")
		b.wantComment("started run " + string(b.last(1).ID))
	})
}

func TestRerunButton(t *testing.T) {
	run(t, files{ciFile: "on: push" + steps}, func(b *bed) {
		b.link()
		commit, r := b.push("main", files{"a": "1"}), b.last(1)
		b.finish(r.ID, ci.RunPassed)
		one := forge.Rerun{Commit: commit, Name: pushCheck, ExternalID: string(r.ID)}
		b.deliver(b.forge.RequestRerun(repo, "visitor", one))
		b.wantOutcome("refused: this needs write access")
		click := b.forge.RequestRerun(repo, "maintainer", one)
		b.deliver(click)
		b.finish(r.ID, ci.RunFailed)
		b.deliver(click) // a redelivery
		b.wantStatus(commit, pushCheck, forge.StateFailure, "")
		b.archive(r.ID)
		b.deliver(b.forge.RequestRerun(repo, "maintainer", forge.Rerun{Commit: commit}))
		if r := b.last(1); r.Round != 3 {
			b.Errorf("the run is in round %d", r.Round)
		}
	})
}

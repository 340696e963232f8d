package trigger_test

import (
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func TestActionsPullRequestActivities(t *testing.T) {
	t.Parallel()
	const on = "on: { pull_request: { types: [labeled, unlabeled, edited, assigned, closed] } }"
	run(t, files{actionsFile: on + jobs, ".github/workflows/other.yml": "on: pull_request" + jobs}, func(b *bed) {
		b.link(withActions)
		sha := b.push("topic", files{"a": "1"})
		b.deliver(b.forge.OpenPullRequest(repo, "developer", "topic"))
		b.last(1)

		b.forge.Label(repo, 1, "preview")
		for range 2 {
			b.deliver(b.forge.PullRequestEvent(repo, 1, "labeled"))
			b.wantEvent(b.last(2), "pull_request", map[string]any{"action": "labeled", "label.name": "preview"})
		}
		b.wantStatus(sha, actionsPull, forge.StatePending, "")
		b.forge.Label(repo, 1)
		b.deliver(b.forge.PullRequestEvent(repo, 1, "label_updated"))
		b.wantEvent(b.last(3), "pull_request", map[string]any{"action": "unlabeled", "label.name": "preview"})
		b.forge.Describe(repo, 1, "Why")
		b.deliver(b.forge.PullRequestEvent(repo, 1, "edited"))
		b.wantEvent(b.last(4), "pull_request", map[string]any{"action": "edited", "pull_request.body": "Why"})
		b.deliver(b.forge.PullRequestEvent(repo, 1, "assigned"))
		b.wantEvent(b.last(5), "pull_request", map[string]any{"action": "assigned"})
		b.deliver(b.forge.ClosePullRequest(repo, 1))
		b.wantEvent(b.last(6), "pull_request", map[string]any{"action": "closed", "pull_request.merged": false})
		if b.last(6).Cancel != nil {
			b.Error("closing the pull request has canceled the run for closed")
		}

		// No activity runs the code of a fork without an approval.
		b.deliver(b.forge.OpenForkPullRequest(repo, "visitor", "main", files{"a": "2"}))
		b.forge.Label(repo, 2, "preview")
		b.deliver(b.forge.PullRequestEvent(repo, 2, "labeled"))
		b.deliver(b.forge.ClosePullRequest(repo, 2))
		b.last(6)
	})
}

func TestUnrelatedLabelKeepsTheResult(t *testing.T) {
	t.Parallel()
	const workflow = `on: { pull_request: { types: [opened, labeled] } }
jobs:
  report: { needs: test, runs-on: ubuntu-latest, steps: [run: make] }
  test:
    if: github.event.action != 'labeled' || github.event.label.name == 'retest'
    runs-on: ubuntu-latest
    steps: [run: make]`
	run(t, files{actionsFile: workflow}, func(b *bed) {
		b.link(withActions)
		sha := b.push("topic", files{"a": "1"})
		b.deliver(b.forge.OpenPullRequest(repo, "developer", "topic"))
		b.forge.Label(repo, 1, "docs")
		b.deliver(b.forge.PullRequestEvent(repo, 1, "labeled"))
		b.wantEvent(b.last(1), "pull_request", map[string]any{"action": "opened"})
		b.wantStatus(sha, actionsPull, forge.StatePending, "")
		b.forge.Label(repo, 1, "docs", "retest")
		b.deliver(b.forge.PullRequestEvent(repo, 1, "labeled"))
		b.wantEvent(b.last(2), "pull_request", map[string]any{"label.name": "retest"})
	})
}

func TestRunHasNoWarningThatOnlyLintNeeds(t *testing.T) {
	t.Parallel()
	const workflow = "on: push\njobs: { ship: { runs-on: large, environment: prod, steps: [run: make] } }"
	run(t, files{actionsFile: workflow}, func(b *bed) {
		b.link(withActions)
		b.push("topic", files{"a": "1"})
		if warnings := b.last(1).Warnings; len(warnings) > 0 {
			b.Errorf("the warnings are %v", warnings)
		}
	})
}

func TestMergeQueueRunsMergeGroups(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name, on, event string
		upToDate        bool
		own, tests      int
	}{
		{name: "both events", on: "[pull_request, merge_group]", event: "merge_group", own: 1, tests: 1},
		{name: "the head is the merge", on: "[pull_request, merge_group]", event: "merge_group", upToDate: true, own: 1, tests: 2},
		{name: "only merge_group", on: "merge_group", event: "merge_group", tests: 1},
		{name: "another branch", on: "{ pull_request: , merge_group: { branches: [next] } }", event: "pull_request", own: 1, tests: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			run(t, files{actionsFile: "on: " + c.on + jobs}, func(b *bed) {
				link := b.link(withActions)
				head := b.push("topic", files{"a": "1"})
				opened := b.forge.OpenPullRequest(repo, "developer", "topic")
				b.deliver(opened)
				pull := &policy.Pull{Number: 1, Head: head, Base: "main", Test: policy.Test{Commit: head, BaseCommit: opened.PullRequest.BaseCommit}}
				if !c.upToDate {
					pull.Test.Commit = b.forge.Push(repo, "merge", files{"a": "2"}).After
				}
				tests, err := b.triggers.StartMergeTests(b.Context(), link.ID, pull, "refs/slipway/queue/1")
				b.check(err)
				r := b.last(c.own + 1)
				if len(tests) != c.tests || tests[c.tests-1].Run != r.ID || r.Actions.Event != c.event || r.Source.SHA != pull.Test.Commit {
					b.Errorf("the queue waits for %v, and the last run is of %s at %s", tests, r.Actions.Event, r.Source.SHA)
				}
			})
		})
	}
}

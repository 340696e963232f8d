package trigger_test

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

const (
	actionsFile = ".github/workflows/ci.yml"
	jobs        = "\njobs: { test: { runs-on: ubuntu-latest, steps: [{ run: make }] } }"

	actionsPush = "slipway/shop/.github/ci (push)"
	actionsPull = "slipway/shop/.github/ci (pull_request)"
)

func withActions(r *links.LinkRequest) { r.Actions = new(true) }

// wantEvent checks the name of a run's event, and members of its payload by their dotted paths.
func (b *bed) wantEvent(r *ci.Run, name string, members map[string]any) {
	b.Helper()
	var payload any
	b.check(json.Unmarshal([]byte(r.Actions.Payload), &payload))
	if r.Actions.Event != name {
		b.Errorf("the event is %s, want %s", r.Actions.Event, name)
	}
	for path, want := range members {
		got := payload
		for key := range strings.SplitSeq(path, ".") {
			if list, ok := got.([]any); ok && len(list) > 0 {
				got = map[string]any{"first": list[0], "count": len(list)}
			}
			object, _ := got.(map[string]any)
			got = object[key]
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			b.Errorf("%s of %s is %v, want %v", path, name, got, want)
		}
	}
}

func TestActionsNeedTheSetting(t *testing.T) {
	t.Parallel()
	main := files{
		ciFile: "on: push" + steps, actionsFile: "on: { push: , schedule: [cron: '0 3 * * *'] }" + jobs,
		".gitea/workflows/ci.yml": "on: push" + jobs, ".github/workflows/README.md": "on: push",
	}
	run(t, main, func(b *bed) {
		b.link()
		b.push("main", files{"a": "1"})
		b.last(1)

		id := b.link(withActions).ID
		if r := b.link(); r.ID != id || !r.Actions || len(b.store.View().Repo(id).Schedules) != 1 {
			b.Fatalf("after linking again: %+v", b.store.View().Repo(id))
		}
		sha := b.push("main", files{"a": "2"})
		b.last(4)
		for _, check := range []string{pushCheck, actionsPush, "slipway/shop/.gitea/ci (push)"} {
			b.wantStatus(sha, check, forge.StatePending, "")
		}
		b.wantOutcome(".github/ci.yml: started run", ".gitea/ci.yml: started run")
		for name, want := range map[string]string{"": ciFile, "ci": ciFile, actionsFile: actionsFile} {
			found, err := b.triggers.Find(b.Context(), trigger.Lookup{Tenant: "shop", URL: repoURL, Workflow: name})
			if err != nil || found.File != want {
				b.Errorf("%q is %s, %v", name, found.File, err)
			}
		}
		if _, err := b.triggers.WorkflowAt(b.Context(), id, ci.Source{SHA: sha}, actionsFile); ci.KindOf(err) != ci.NotFound {
			b.Errorf("as a promotion's workflow: %v", err)
		}

		b.link(func(r *links.LinkRequest) { r.Actions = new(false) })
		b.push("main", files{"a": "3"})
		if b.last(5); len(b.store.View().Repo(id).Schedules) != 0 {
			b.Error("the schedule stays")
		}
	})
}

func TestActionsPushScheduleAndDispatch(t *testing.T) {
	t.Parallel()
	const on = "on:\n  push: { branches-ignore: ['wip/**'], tags: ['v[0-9]+'], paths-ignore: ['**.md'] }\n" +
		"  schedule: [cron: '0 3 * * *']\n  workflow_dispatch:"
	run(t, files{actionsFile: on + jobs}, func(b *bed) {
		b.link(withActions)
		before := b.push("main", files{"docs/a.md": "1"})
		b.wantStatus(before, actionsPush, forge.StateSkipped, "path filter")

		first := b.forge.Push(repo, "main", files{"a": "1"}).After
		pushed := b.forge.Push(repo, "main", files{"a": "2"})
		b.forge.SetMessage(repo, pushed.After, "Fix <a> & ${{ b }}\n\nBody\n")
		sha := b.deliver(pushed)
		b.wantEvent(b.last(1), "push", map[string]any{
			"ref": "refs/heads/main", "before": before, "after": sha, "created": false, "commits.count": 2, "commits.first.id": first,
			"head_commit.id": sha, "head_commit.message": "Fix <a> & ${{ b }}\n\nBody", "sender.login": pushed.Sender.Login,
			"repository.full_name": repo, "repository.name": "api", "repository.owner.login": "acme", "repository.default_branch": "main",
		})
		if a := b.last(1).Actions; a.Actor != pushed.Sender.Login || a.Repository != repo || a.APIURL != "https://forge.test/api/v1" {
			b.Errorf("the run has %+v", a)
		}

		b.wantStatus(b.push("wip/a/b", files{"a": "3"}), actionsPush, forge.StateSkipped, "branch filter")
		b.deliver(b.forge.SetRef(repo, "refs/tags/v1x", sha))
		b.deliver(b.forge.SetRef(repo, "refs/tags/v12", sha))
		b.wantEvent(b.last(2), "push", map[string]any{
			"ref": "refs/tags/v12", "before": strings.Repeat("0", 40), "created": true, "head_commit.id": sha,
		})

		b.deliver(b.forge.SetRef(repo, "refs/heads/main", before)) // a reset
		b.wantEvent(b.last(3), "push", map[string]any{"before": sha, "head_commit.id": before})

		marked := b.forge.Push(repo, "main", files{"a": "4"})
		b.forge.SetMessage(repo, marked.After, "Tidy [skip actions]")
		b.deliver(marked)
		b.wantOutcome("the commit message says [skip actions]")

		b.pass(24 * time.Hour)
		b.wantEvent(b.last(4), "schedule", map[string]any{"schedule": "0 3 * * *", "repository.default_branch": "main"})

		found, err := b.triggers.Find(b.Context(), trigger.Lookup{Tenant: "shop", URL: repoURL, Sender: "ann"})
		b.check(err)
		b.wantEvent(&ci.Run{Actions: found.Request.Actions}, "workflow_dispatch", map[string]any{"ref": "refs/heads/main", "sender.login": "ann"})
	})
}

func TestActionsPullRequests(t *testing.T) {
	t.Parallel()
	run(t, files{actionsFile: "on: pull_request" + jobs}, func(b *bed) {
		link := b.link(withActions)
		first := b.push("topic", files{"a": "1"})
		opened := b.forge.OpenPullRequest(repo, "developer", "topic")
		b.forge.Describe(repo, 1, "Why")
		b.forge.Label(repo, 1, "bug", "needs review")
		b.deliver(opened)
		base := opened.PullRequest.BaseCommit
		b.wantEvent(b.last(1), "pull_request", map[string]any{
			"action": "opened", "number": 1, "pull_request.number": 1, "pull_request.title": opened.PullRequest.Title,
			"pull_request.body": "Why", "pull_request.draft": false, "pull_request.labels.count": 2, "pull_request.labels.first.name": "bug",
			"pull_request.user.login": "developer", "pull_request.head.sha": first, "pull_request.head.ref": "topic",
			"pull_request.head.repo.full_name": repo, "pull_request.head.repo.fork": false,
			"pull_request.base.sha": base, "pull_request.base.ref": "main", "pull_request.base.repo.full_name": repo,
		})
		b.wantStatus(first, actionsPull, forge.StatePending, "")

		second := b.push("topic", files{"a": "2"})
		b.deliver(b.forge.PullRequestEvent(repo, 1, forge.ActionSynchronize))
		b.wantEvent(b.last(2), "pull_request", map[string]any{"action": "synchronize", "before": first, "after": second})

		merged := b.forge.Push(repo, "merge", files{"a": "3"}).After
		pull := &policy.Pull{Number: 1, Head: second, Base: "main", Test: policy.Test{Commit: merged, BaseCommit: base}}
		_, err := b.triggers.StartMergeTests(b.Context(), link.ID, pull, "refs/slipway/queue/1")
		b.check(err)
		b.wantEvent(b.last(3), "pull_request", map[string]any{"pull_request.head.sha": merged, "pull_request.base.sha": base})

		// A job's push starts no run until a user asks for it.
		third := b.forge.Push(repo, "topic", files{"a": "4"}).After
		b.must(&state.RecordJobPush{Run: b.last(3).ID, Step: "test", Ref: "refs/heads/topic", Object: third})
		b.deliver(b.forge.PullRequestEvent(repo, 1, forge.ActionSynchronize))
		b.wantStatus(third, actionsPull, forge.StatePending, "GITHUB_TOKEN")
		b.say("maintainer", "/retry")
		b.wantEvent(b.last(4), "pull_request", map[string]any{"before": second, "after": third, "sender.login": "developer"})
	})
}

func TestActionsOfAFork(t *testing.T) {
	t.Parallel()
	run(t, files{actionsFile: "on: pull_request" + jobs}, func(b *bed) {
		b.link(withActions)
		b.deliver(b.forge.OpenForkPullRequest(repo, "visitor", "main", files{"a": "1"}))
		b.last(0)
		b.say("maintainer", "/ok-to-test")
		r := b.last(1)
		b.wantEvent(r, "pull_request", map[string]any{
			"action": "opened", "pull_request.head.repo.fork": true, "pull_request.head.repo.full_name": "visitor/fork",
		})
		if r.Trust != ci.TrustUntrusted || r.Actions.Actor != "visitor" || r.Trigger.Login != "visitor" {
			b.Errorf("the run is %s, by %s", r.Trust, r.Actions.Actor)
		}
	})
}

func TestActionsFilesForOtherEventsDoNotFailACommit(t *testing.T) {
	t.Parallel()
	main := files{
		".github/workflows/stale.yml":   "on: { issues: { types: [opened] } }" + jobs,
		".github/workflows/labeler.yml": "on: [pull_request_target]" + jobs,
		".github/workflows/broken.yml":  "on: pull_request\njobs: { a: { needs: b } }",
		".github/workflows/syntax.yml":  "on: [",
	}
	run(t, main, func(b *bed) {
		b.link(withActions)
		sha := b.push("topic", files{"a": "1"})
		b.deliver(b.forge.OpenPullRequest(repo, "developer", "topic"))
		b.last(0)
		var failed []string
		for _, s := range b.forge.Statuses(repo, sha) {
			if s.State != forge.StateSkipped {
				failed = append(failed, strings.TrimPrefix(s.Name, "slipway/shop/.github/"))
			}
		}
		if b.contains("the failures", fmt.Sprint(failed), "syntax (push)", "syntax (pull_request)", "broken (pull_request)"); len(failed) != 3 {
			b.Errorf("failed: %v", failed)
		}
		b.wantStatus(sha, "slipway/shop/.github/labeler (warnings)", forge.StateSkipped, "pull_request_target")
	})
}

// unreachable is a host of reusable workflows that never answers.
func unreachable(context.Context, *ci.Repo, ci.Trust) actions.Reader {
	return func(actions.Ref) ([]byte, string, error) {
		return nil, "", ci.Errorf(ci.Unavailable, "the host is unavailable")
	}
}

func TestActionsReusableWorkflows(t *testing.T) {
	t.Parallel()
	main := files{
		actionsFile:                  "on: push\njobs: { call: { uses: ./.github/workflows/test.yml } }",
		".github/workflows/test.yml": "on: workflow_call" + jobs,
	}
	run(t, main, func(b *bed) {
		b.link(withActions)
		b.push("main", files{"a": "1"})
		if got := b.last(1).Workflow.Actions.Files; len(got) != 2 {
			b.Errorf("the run has the files %+v", got)
		}
		sha := b.push("main", files{".github/workflows/remote.yml": "on: push\njobs: { a: { uses: a/b/.github/workflows/c.yml@v1 } }"})
		b.last(1)
		b.pass(10 * time.Minute)
		b.last(2)
		b.wantStatus(sha, "slipway/shop/.github/remote (push)", forge.StateFailure, "unavailable")
	})
}

func TestActionsOfALinkedDirectory(t *testing.T) {
	t.Parallel()
	run(t, files{"api/" + actionsFile: "on: { push: { paths-ignore: ['**.md'] } }" + jobs}, func(b *bed) {
		b.link(withActions, func(r *links.LinkRequest) { r.Dir = "api" })
		b.push("main", files{"web/a.go": "1", "api/a.md": "1"})
		b.last(0)
		b.wantStatus(b.push("main", files{"api/a.go": "1"}), "slipway/shop/api/.github/ci (push)", forge.StatePending, "")
	})
}

func TestLeaveOutWarnsOfUnmatchedNames(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ names, want string }{
		"every spelling":      {names: "ci.yml ci.yml:test TEST scan"},
		"misspelled job":      {names: "test tset", want: "--leave-out tset matches no job"},
		"wrong extension":     {names: "ci.yaml", want: "--leave-out ci.yaml matches no job"},
		"job of another file": {names: "ci.yml:scan", want: "--leave-out ci.yml:scan matches no job"},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, files{actionsFile: "on: push" + jobs, ".gitea/workflows/scan.yml": "jobs: { scan: {} }"}, func(b *bed) {
				link := b.link(withActions, func(r *links.LinkRequest) { r.LeaveOut = new(strings.Fields(c.names)) })
				got := strings.Join(b.triggers.LeaveOutWarnings(b.Context(), link), "\n")
				if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
					b.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

func TestActionsLockFile(t *testing.T) {
	t.Parallel()
	commit := strings.Repeat("a", 40)
	lock := "version: v0.0.3\nworkflows: { " + actionsFile + ": [a/b@v1] }\n" +
		"dependencies: { a/b@v1: { ref: v1, commit: sha1-" + commit + ", owner_id: 1, repo_id: 1 } }"
	for name, dir := range map[string]string{"the root": "", "a linked directory": "api/"} {
		t.Run(name, func(t *testing.T) {
			run(t, files{dir + actionsFile: "on: push\njobs: { a: { runs-on: ubuntu-latest, steps: [uses: a/b@v1] } }"}, func(b *bed) {
				b.link(withActions, func(r *links.LinkRequest) { r.Dir = strings.TrimSuffix(dir, "/") })
				b.push("main", files{dir + actions.LockPath: lock})
				w := b.last(1).Workflow
				pin, err := actions.LockedAction(w.Actions, w.Steps[0].Actions, "a/b", "v1")
				if err != nil || pin.Commit != commit {
					b.Errorf("the job uses %v, %v", pin, err)
				}
				sha := b.push("main", files{dir + actions.LockPath: lock + "\nextra: 1"})
				b.last(1)
				b.wantStatus(sha, "slipway/shop/"+dir+".github/ci (push)", forge.StateFailure, "actions.lock:4:1")
			})
		})
	}
}

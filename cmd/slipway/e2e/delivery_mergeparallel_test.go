//go:build e2e

package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/gitea/giteatest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EMergeQueueParallel keeps the queue paused while it arranges the tests, so that their order does not depend on timing.
func TestE2EMergeQueueParallel(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	host := giteatest.Start(t, giteatest.Options{})
	p := &queueProject{project: newProject(t, startFleet(t), host, host.Config())}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(p.f.do("pr", "ls", "--all").stdout, p.f.do("runs", "ls").stdout)
		}
	})
	// The files a and b pass alone and fail together.
	p.start = p.push("main", map[string]string{
		".slipway/test.yaml": "on: { pull_request: }\nsteps:\n  - id: s\n    image: " + busybox + "\n    run: test ! -e a || test ! -e b\n" +
			"  - id: number\n    image: " + busybox + "\n    run: test \"$SLIPWAY_PR\" -gt 0\n",
	})
	base := p.push("main", map[string]string{"newer": "new\n"})
	p.f.pipe("policy: review\nreview: { parallel: 4, method: rebase }", "policy", "apply", "-f", "-")
	p.f.must("pr", "pause", p.repo, "--reason", "release freeze")
	enqueue := func(name string) proposal {
		pr := p.open(name, map[string]string{name: "new\n"})
		p.await(pr)
		p.host.AddComment(t, p.repo, pr.number, forgetest.Writer, "/merge")
		p.await(pr, "testing (position", "release freeze")
		return pr
	}
	b, c, d, a := enqueue("b"), enqueue("c"), enqueue("d"), enqueue("a")
	p.awaitTest(d, b, c)

	// An urgent pull request would pass the pause. This one keeps its new place with a lower priority.
	p.f.must("pr", "priority", fmt.Sprint(p.repo, "#", a.number), "urgent")
	p.f.must("pr", "priority", fmt.Sprint(p.repo, "#", a.number), "high")
	p.await(b, fmt.Sprint("failed behind #", a.number))
	tested := []string{p.awaitTest(a), p.awaitTest(c, a), p.awaitTest(d, a, c)}
	p.work.Git(append([]string{"fetch", "--quiet", "origin", "main:refs/paused"}, tested...)...)
	if got := p.work.Git("rev-parse", "refs/paused"); got != base {
		t.Fatalf("main has moved to %s during the pause", got)
	}

	p.f.must("pr", "resume", p.repo)
	p.await(b, "removed", "workflow test did not pass")
	var want []string
	for i, pr := range []proposal{a, c, d} {
		state := p.await(pr, "Merged as")
		if state.Message != "" || state.TestCommit != tested[i] {
			t.Errorf("#%d was tested as %s, and its state is %+v", pr.number, tested[i], state)
		}
		want = append(want, base+" "+p.work.Git("rev-parse", tested[i]+"^{tree}"))
		base = state.MergeCommit
	}
	p.work.Git("fetch", "--quiet", "origin", "main")
	if got := p.work.Git("log", "--reverse", "--format=%P %T", "refs/paused..FETCH_HEAD"); got != strings.Join(want, "\n") {
		t.Errorf("the new commits of main have the parents and trees\n%s\nwant\n%s", got, strings.Join(want, "\n"))
	}
}

// TestE2EMergeQueueForgeConflict queues an edit of a renamed file, which git merges and Gitea does not.
func TestE2EMergeQueueForgeConflict(t *testing.T) {
	t.Parallel()
	host := giteatest.Start(t, giteatest.Options{})
	p := &queueProject{project: newProject(t, startFleet(t), host, host.Config())}
	text := strings.Repeat("a line\n", 20)
	p.start = p.push("main", map[string]string{"old": text})
	edit, other := p.open("edit", map[string]string{"old": text + "edited\n"}), p.open("other", map[string]string{"other": "new\n"})
	p.work.Git("checkout", "--quiet", "--detach", p.start)
	p.work.Git("mv", "old", "new")
	renamed := p.push("main", map[string]string{"new": text})
	client, err := gitea.New(host.Config())
	if err != nil {
		t.Fatal(err)
	}
	poll(t, "Gitea checks the edit against the new base", func() bool {
		mergeable, err := client.(forge.ConflictCheck).Mergeable(t.Context(), p.repo, edit.number)
		return err == nil && !mergeable
	})
	p.f.pipe("policy: review\nreview: { auto_merge: true }", "policy", "apply", "-f", "-")
	p.awaitReply(edit, "the forge finds a conflict with the base branch")
	p.await(other, "Merged as")
	p.await(edit, "waiting", "update the branch")

	p.work.Git("checkout", "--quiet", "--detach", edit.head)
	p.work.Git("merge", "--quiet", "--no-edit", renamed)
	edit.head = p.work.Git("rev-parse", "HEAD")
	p.work.Push("HEAD:refs/heads/edit")
	p.await(edit, "Merged as")
}

// awaitTest waits until a pull request has passed a test behind exactly these others, and returns the tested commit.
func (p *queueProject) awaitTest(pr proposal, ahead ...proposal) string {
	p.t.Helper()
	var numbers []int
	for _, other := range ahead {
		numbers = append(numbers, other.number)
	}
	var state mergeState
	poll(p.t, fmt.Sprintf("#%d passes behind %v", pr.number, numbers), func() bool {
		state = mergeState{}
		p.f.must("pr", "show", fmt.Sprint(p.repo, "#", pr.number), "-o", "json").decode(p.t, &state)
		return slices.Equal(state.TestedBehind, numbers) && len(state.TestRuns) == 1 && state.TestRuns[0].State == "passed"
	})
	return state.TestCommit
}

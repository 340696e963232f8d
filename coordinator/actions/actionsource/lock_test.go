package actionsource

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

// startLocked starts a workflow whose lock file records a commit for repo at v1.
func (b *bed) startLocked(repo, commit string) job {
	const file = ".github/workflows/ci.yml"
	lock := fmt.Sprintf("{version: v0.0.3, workflows: {%s: [%s@v1]}, dependencies: {%[2]s@v1: {ref: v1, commit: sha1-%s, owner_id: 1, repo_id: 1}}}",
		file, repo, commit)
	src := "on: push\njobs: {job: {runs-on: ubuntu-latest, steps: [uses: " + repo + "@v1]}}"
	w, problems := actions.Parse([]byte(src), spec.Options{File: file}, func(actions.Ref) ([]byte, string, error) { return []byte(lock), "", nil })
	if w == nil {
		b.Fatal(problems)
	}
	return b.startRun(w)
}

// movedTag creates a repository whose tag v1 has moved from first to second. Only a pull request has the commit fork.
func (b *bed) movedTag(name string) (first, second, fork string) {
	work := b.create(name)
	first = work.Commit("First", map[string]string{"action.yml": "first"})
	second = work.Commit("Second", map[string]string{"action.yml": "second"})
	work.Push("main", "HEAD:refs/tags/v1")
	fork = work.Commit("Fork", map[string]string{"action.yml": "fork"})
	work.Push("HEAD:refs/pull/1/head")
	return first, second, fork
}

func TestJobRunsTheLockedCommit(t *testing.T) {
	b := newBed(t)
	first, second, fork := b.movedTag("acme/setup")
	j := b.startLocked("acme/setup", first)
	// Another file of the run has resolved the tag.
	b.must(&state.PinAction{Run: ci.RunID(j.id), Pin: ci.ActionPin{Repo: "acme/setup", Ref: "v1", Commit: second}})
	j.want("acme/setup@v1", "first <nil>")
	j.want("acme/setup@main", "has no commit of acme/setup@main")
	b.startLocked("acme/setup", second).want("acme/setup@v1", "second <nil>")
	b.startLocked("acme/setup", fork).want("acme/setup@v1", "the history of that ref does not contain it")
	b.startLocked("acme/setup", strings.Repeat("1", 40)).want("acme/setup@v1", "has no such commit")

	b.down.Store(true)
	for _, c := range []struct{ name, allow, want string }{
		{"a retry does not need the host", "", "first <nil>"},
		{"an allowed ref", "acme/*@v*", "first <nil>"},
		{"an allowed commit", "acme/setup@" + first, "first <nil>"},
		{"another commit", "acme/setup@" + second, "not allowed"},
		{"a denied commit", "acme/*@v* !acme/setup@" + first, "not allowed"},
		{"a denied ref", "acme/* !acme/setup@v1", "not allowed"},
	} {
		t.Log(c.name)
		b.set(state.ActionsSettings{Allow: strings.Fields(c.allow)})
		j.want("acme/setup@v1", c.want)
	}
}

func TestLockedCommitFarBehindItsRef(t *testing.T) {
	b := newBed(t)
	first, second, _ := b.movedTag("acme/setup")
	const commit = "commit refs/tags/v1\ncommitter t <t@example.com> %d +0000\ndata 0\n"
	history := fmt.Sprintf(commit+"from %s\n", 2_000_000_000, second)
	for i := range forge.MaxLog + 10 {
		history += fmt.Sprintf(commit, 2_000_000_001+i)
	}
	cmd := exec.CommandContext(t.Context(), "git", "--git-dir", filepath.Join(b.repos, "acme/setup.git"), "fast-import", "--quiet")
	cmd.Stdin = strings.NewReader(history)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	b.startLocked("acme/setup", first).want("acme/setup@v1", "first <nil>")
}

func TestLockFileGainsNoAccess(t *testing.T) {
	b := newBed(t)
	first, second, fork := b.movedTag("private/ci")
	for _, c := range []struct{ name, shared, commit, want string }{
		{"the shared ref's commit", "private/ci@v1", second, "second <nil>"},
		{"the history of a shared repository", "private/ci", first, "first <nil>"},
		{"the history of a shared ref", "private/ci@v1", first, "only the current commit of that ref is shared"},
		{"a commit outside the ref", "private/ci", fork, "does not contain it"},
		{"a repository that is not shared", "private/other", first, "or is private"},
	} {
		t.Log(c.name)
		b.set(state.ActionsSettings{Token: &ci.Sealed{Data: []byte("secret")}, Shared: []string{c.shared}})
		b.startLocked("private/ci", c.commit).want("private/ci@v1", c.want)
		locked := ci.ActionPin{Repo: "private/ci", Ref: "v1", Commit: c.commit}
		text, _, err := b.service.Reader(User{Tenant: "shop"}).ReadLocked(t.Context(), locked, "action.yml")
		if !strings.Contains(fmt.Sprintf("%s %v", text, err), c.want) {
			t.Errorf("a reusable workflow is %q, %v; want %q", text, err, c.want)
		}
	}
}

func TestMissingFileIsErrNoFile(t *testing.T) {
	b := newBed(t)
	b.movedTag("acme/ci")
	for repo, want := range map[string]bool{"acme/ci": true, "acme/missing": false} {
		_, _, err := b.service.Reader(User{Tenant: "shop"}).Read(t.Context(), repo, "v1", actions.LockPath)
		if errors.Is(err, actions.ErrNoFile) != want || ci.KindOf(err) != ci.NotFound {
			t.Errorf("%s: got %v", repo, err)
		}
	}
}

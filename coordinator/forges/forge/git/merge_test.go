package git_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

func TestTestMerge(t *testing.T) {
	t.Parallel()
	_, repo, work := bare(t)
	start := work.Commit("Start", map[string]string{"a": "1\n"})
	branch := func(name string, files map[string]string) string {
		work.Git("checkout", "--quiet", "--detach", start)
		commit := work.Commit(name, files)
		work.Push("HEAD:refs/heads/" + name)
		return commit
	}
	base, clean, conflicting := branch("base", map[string]string{"a": "2\n"}), branch("clean", map[string]string{"b": "1\n"}), branch("conflict", map[string]string{"a": "3\n"})
	merge := func(base, head, ref string) (string, error) {
		// Each call has a new cache, as a new leader has.
		return open(t, forge.Config{AllowLocal: true}).TestMerge(t.Context(), repo,
			forge.TestMerge{Base: base, Head: head, Ref: ref, Message: "Test", Time: time.Unix(1_800_000_000, 0)})
	}
	const ref = "refs/slipway/queue/main"
	if commit, err := merge(start, clean, ref); err != nil || commit != clean || work.Git("ls-remote", "origin", ref) != "" {
		t.Errorf("a head that contains the base: %s, %v", commit, err)
	}
	commit, err := merge(base, clean, ref)
	if again, _ := merge(base, clean, ref); err != nil || again != commit {
		t.Fatalf("got %s and then %s, %v", commit, again, err)
	}
	work.Git("fetch", "--quiet", "origin", ref)
	if got := work.Git("log", "-1", "--format=%H %P", "FETCH_HEAD") + " " + work.Git("show", "FETCH_HEAD:a", "FETCH_HEAD:b"); got != commit+" "+base+" "+clean+" 2\n1" {
		t.Errorf("the merge is %q", got)
	}
	if _, err := merge(base, conflicting, ref); !errors.Is(err, forge.ErrConflict) || !strings.HasSuffix(err.Error(), " in a") {
		t.Errorf("a conflict: %v", err)
	}
	if _, err := merge(base, clean, "refs/heads/base"); !errors.Is(err, forge.ErrInvalid) {
		t.Errorf("a branch as the target: %v", err)
	}
}

func TestRebaseMatchesGit(t *testing.T) {
	t.Parallel()
	_, repo, work := bare(t)
	start := work.Commit("Start", map[string]string{"a": "1\n"})
	base := work.Commit("Base", map[string]string{"a": "2\n"})
	work.Git("checkout", "--quiet", "--detach", start)
	work.Commit("First", map[string]string{"b": "1\n"})
	clean := work.Commit("Second", map[string]string{"b": "2\n"})
	work.Commit("Change", map[string]string{"a": "3\n"})
	reverted := work.Commit("Revert", map[string]string{"a": "1\n"})
	work.Push(reverted + ":refs/heads/topic")
	work.Git("rebase", "--quiet", base, clean)
	work.Push("HEAD:refs/heads/rebased")
	trees, rebased := open(t, forge.Config{AllowLocal: true}), work.Git("rev-parse", "HEAD")
	for m, want := range map[forge.TestMerge]bool{{Head: clean, Rebase: true}: true, {Head: reverted}: true, {Head: reverted, Rebase: true}: false} {
		m.Base, m.Time = base, time.Unix(1_800_000_000, 0)
		if got, err := trees.MergesTo(t.Context(), repo, m, rebased); got != want || err != nil {
			t.Errorf("MergesTo(%+v) = %t, %v", m, got, err)
		}
	}
}

func TestRebaseRefusesChangesInMergeCommits(t *testing.T) {
	t.Parallel()
	_, repo, work := bare(t)
	start := work.Commit("Start", map[string]string{"a": "1\n"})
	base := work.Commit("Base", map[string]string{"a": "2\n"})
	mergeBase := func(branch string, before, during map[string]string) string {
		work.Git("checkout", "--quiet", "--detach", start)
		work.Commit("Topic", before)
		work.Git("merge", "--quiet", "--no-commit", "-X", "theirs", base)
		head := work.Commit("Merge", during)
		work.Push(head + ":refs/heads/" + branch)
		return head
	}
	merger := open(t, forge.Config{AllowLocal: true})
	for name, tt := range map[string]struct {
		before, during map[string]string
		refused        bool
	}{
		"plain":    {map[string]string{"b": "1\n"}, nil, false},
		"extended": {map[string]string{"b": "1\n"}, map[string]string{"fix": "1\n"}, true},
		"resolved": {map[string]string{"a": "3\n"}, map[string]string{"a": "5\n"}, true},
	} {
		head := mergeBase(name, tt.before, tt.during)
		got, err := merger.TestMerge(t.Context(), repo, forge.TestMerge{
			Base: base, Head: head, Rebase: true, Ref: "refs/slipway/" + name, Message: "Test", Time: time.Unix(1_800_000_000, 0),
		})
		if !tt.refused && (err != nil || got != head) {
			t.Errorf("%s: %s, %v", name, got, err)
		}
		if tt.refused && (!errors.Is(err, forge.ErrConflict) || !strings.Contains(err.Error(), head[:7]+" has changes of its own")) {
			t.Errorf("%s: %s, %v", name, got, err)
		}
	}
}

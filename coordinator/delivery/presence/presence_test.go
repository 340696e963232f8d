package presence

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// gitRepo is a Repo on real git, so that the reverts, cherry-picks and their messages are git's own.
type gitRepo struct {
	t   *testing.T
	dir string
}

func (g gitRepo) try(script string) (string, error) {
	cmd := exec.CommandContext(g.t.Context(), "sh", "-ec", `commit() { git add -A; git commit -qm "$1"; }; `+script)
	cmd.Dir = g.dir
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "GIT_CONFIG_NOSYSTEM=1", "GIT_EDITOR=true",
		"GIT_AUTHOR_NAME=dev", "GIT_AUTHOR_EMAIL=dev@example.test", "GIT_COMMITTER_NAME=dev", "GIT_COMMITTER_EMAIL=dev@example.test",
	}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (g gitRepo) run(script string) string {
	out, err := g.try(script)
	if err != nil {
		g.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return strings.TrimSpace(out)
}

func (g gitRepo) Log(_ context.Context, base, head string) (log forge.Log, _ error) {
	for entry := range strings.SplitSeq(g.run("git log --topo-order -z --format='%H %P%n%B' "+base+".."+head), "\x00") {
		first, message, ok := strings.Cut(entry, "\n")
		if ok {
			names := strings.Fields(first)
			log.Commits = append(log.Commits, forge.LogCommit{Commit: forge.Commit{SHA: names[0], Message: message}, Parents: names[1:]})
		}
	}
	return log, nil
}

func (g gitRepo) Contains(_ context.Context, commit, ancestor string) (bool, error) {
	return g.run("git rev-list "+commit+".."+ancestor) == "", nil
}

func (g gitRepo) Changes(_ context.Context, base, head string) (forge.Changes, error) {
	return forge.Changes{Paths: strings.Fields(g.run("git diff --name-only --no-renames " + base + " " + head))}, nil
}

func (g gitRepo) ReadFile(_ context.Context, commit, path string) ([]byte, error) {
	text, err := g.try("git show " + commit + ":" + path)
	switch {
	case err != nil:
		return nil, forge.ErrNotFound
	case path == "large":
		return nil, forge.ErrTooLarge
	}
	return []byte(text), nil
}

func TestIn(t *testing.T) {
	t.Parallel()
	const (
		adds     = "echo route >>code; commit Route; echo handler >new; commit Handler"
		replaces = "echo v2 >version; commit Bump"
		removes  = "seq 8 >code; commit Remove"
		large    = "echo data >large; commit Large"
		merge    = "git merge --no-ff topic; "
		squash   = "git merge --squash topic; commit Squash; "
		revert   = "git revert -m 1 HEAD; "
		silently = "git revert -n -m 1 HEAD; commit Fix; "
	)
	for _, tt := range []struct {
		name, topic, main string
		want              State
	}{
		{"not merged", adds, "echo other >>code; commit Other", Absent},
		{"merged", adds, merge, Present},
		{"merged, with unrelated edits", adds, merge + "echo other >>code; commit Other", Present},
		{"reverted", adds, merge + revert, Reverted},
		{"reverted twice", adds, merge + revert + revert, Present},
		{"reverted twice and edited", adds, merge + revert + revert + "echo better >new; commit Edit", Edited},
		{"reverted without a message", adds, merge + silently + "echo other >>code; commit Other", Reverted},
		{"one commit reverted", adds, merge + "git revert topic", Partial},
		{"a part reverted on GitHub", adds, merge + "rm new; commit 'Reverts acme/lib#7'", Partial},
		{"a part removed by hand", adds, merge + "rm new; commit Tidy", Edited},
		{"renamed", adds, merge + "mv code code2; mv new new2; commit Move", Edited},
		{"rewritten", adds, merge + "seq 10 >code; echo better >new; commit Rewrite", Edited},
		{"rewritten before it arrives", adds, merge + "seq 10 >code; echo better >new; git commit -a --amend", Edited},
		{"dropped before it arrives", adds, "git merge -s ours topic", Reverted},
		{"squashed locally", adds, squash, Present},
		{"squashed and edited", adds, squash + "echo better >new; commit Edit", Edited},
		{"squashed and rewritten", replaces, squash + "echo v3 >version; commit Again", Edited},
		{"squashed and reverted", adds, squash + revert, Absent},
		{"squashed after an update from main", adds + "; git merge main", squash + "echo changed >moved; commit Other", Present},
		{"cherry-picked", adds, "git cherry-pick main..topic", Present},
		{"one commit cherry-picked", adds, "git cherry-pick topic", Partial},
		{"cherry-picked with a conflict", replaces, "git cherry-pick -x topic; echo v2b >version; git commit -a --amend", Partial},
		{"one equal line", adds, "echo route >>code; commit Other", Similar},
		{"the same line changed otherwise", replaces, "echo v3 >version; commit Other", Absent},
		{"a replacement, replaced again", replaces, merge + "echo v3 >version; commit Again", Edited},
		{"a replacement, reverted and replaced", replaces, merge + silently + "echo v3 >version; commit Again", Reverted},
		{"a removal, cherry-picked", removes, "git cherry-pick topic", Present},
		{"a removal, reverted", removes, merge + silently, Reverted},
		{"a reordering, reverted", "seq 9 -1 1 >code; commit Sort", merge + silently, Reverted},
		{"a large file, cherry-picked", large, "git cherry-pick topic", Present},
		{"a large file, changed", large, merge + "echo more >large; commit More", Edited},
		{"a large file, reverted", large, merge + silently, Reverted},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			g := gitRepo{t, t.TempDir()}
			g.run("git init -b main; seq 9 >code; echo v1 >version; commit First; git branch topic; echo on >moved; commit Second")
			g.run("git checkout topic; " + tt.topic + "; git checkout main")
			pr := forge.PullRequest{Number: 7, BaseCommit: g.run("git rev-parse main"), HeadCommit: g.run("git rev-parse topic")}
			g.run(tt.main)
			patch, err := Read(t.Context(), g, pr, func(string) bool { return true })
			if err != nil {
				t.Fatal(err)
			}
			got, err := patch.In(t.Context(), g, g.run("git rev-parse main"), strings.Fields(g.run("git rev-list --merges main")))
			if err != nil || got != tt.want {
				t.Errorf("got state %d and error %v, want %d", got, err, tt.want)
			}
		})
	}
}

package worktree

import (
	"slices"
	"testing"
)

func gitWithPaths(t *testing.T, dir string, args ...string) {
	t.Helper()
	if _, err := Git(t.Context(), dir, append([]string{"-c", "protocol.file.allow=always"}, args...)...); err != nil {
		t.Fatal(err)
	}
}

func TestRemoteBranch(t *testing.T) {
	t.Parallel()
	origin, clone := worktree(t), t.TempDir()
	gitWithPaths(t, origin, "branch", "release/1")
	gitWithPaths(t, clone, "clone", "-q", "-c", "color.ui=always", "-c", "column.ui=always", origin, ".")
	gitWithPaths(t, clone, "remote", "add", "-f", "a/fork", clone)
	for rev, want := range map[string][2]string{
		"release/1": {"release/1", origin}, "origin/release/1": {"release/1", origin}, "origin/HEAD": {"main", origin},
		"a/fork/main": {"main", clone}, "": {"main", origin},
	} {
		tree, err := Read(t.Context(), clone, rev)
		if err != nil {
			t.Fatal(err)
		}
		if repo, err := tree.Remote(t.Context(), false); tree.Branch != want[0] || tree.Ref != "refs/heads/"+want[0] || repo != want[1] {
			t.Errorf("%q is %+v from %q, %v; want %v", rev, tree, repo, err, want)
		}
	}
}

func TestFilesOfSubmodules(t *testing.T) {
	t.Parallel()
	tree := &Tree{Root: worktree(t)}
	gitWithPaths(t, tree.Root, "submodule", "-q", "add", worktree(t), "lib")
	for _, submodules := range []bool{false, true} {
		files, err := tree.Files(t.Context(), submodules)
		if err != nil || !slices.Contains(files, "lib") || slices.Contains(files, "lib/.gitignore") != submodules || slices.Contains(files, "lib/.git") {
			t.Errorf("submodules %v: %q, %v", submodules, files, err)
		}
	}
}

package worktree

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func mustGit(t *testing.T, dir string, commands ...string) {
	t.Helper()
	for _, command := range commands {
		if _, err := Git(t.Context(), dir, strings.Fields("-c user.name=t -c user.email=t@example.com "+command)...); err != nil {
			t.Fatal(err)
		}
	}
}

func TestChangesSinceTheMergeBase(t *testing.T) {
	t.Parallel()
	dir := worktree(t)
	check := func(since string, local bool, want string) {
		t.Helper()
		tree, err := Read(t.Context(), dir, "")
		if err != nil {
			t.Fatal(err)
		}
		paths, known, err := tree.Changes(t.Context(), since, local)
		got := strings.Join(paths, " ")
		if err != nil {
			got = "error"
		} else if !known {
			got = "unknown"
		}
		if got != want {
			t.Errorf("since %q, local %v: got %q (%v), want %q", since, local, got, err, want)
		}
	}
	check("", false, "unknown")
	check("v1", false, "")
	check("nothing", false, "error")
	check("", true, ".slipway/one.yaml new.txt")
	mustGit(t, dir, "commit -qam main-only", "switch -qc topic v1", "mv .slipway/two.yaml moved.yaml", "commit -qm move")
	check("", false, ".slipway/two.yaml moved.yaml")
	mustGit(t, dir, "branch -m main trunk")
	check("", false, "unknown")
}

func TestIncludesFromCommitDiskAndRemote(t *testing.T) {
	t.Parallel()
	dir, outside := worktree(t), worktree(t)
	if err := os.Symlink(filepath.Join(outside, "new.txt"), filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	tree, err := Read(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	remote := func(ref string) string {
		return "{repo: 'file://" + outside + "', ref: '" + ref + "', file: .slipway/one.yaml}"
	}
	sha, _ := Git(t.Context(), outside, "rev-parse", "HEAD")
	for _, c := range []struct {
		in                    *Includes
		include, text, failed string
	}{
		{in: tree.Includes(false), include: ".slipway/one.yaml", text: "steps: committed\n"},
		{in: tree.Includes(true), include: ".slipway/one.yaml", text: "steps: changed\n"},
		{in: IncludesOfFile(t.Context(), filepath.Join(dir, ".slipway/two.yaml")), include: "new.txt", text: "new\n"},
		{in: tree.Includes(false), include: remote("v1"), text: "steps: committed\n"},
		{in: tree.Includes(false), include: remote(sha), text: "steps: committed\n"},
		{in: tree.Includes(false), include: "new.txt", failed: "commit it, or use --local"},
		{in: tree.Includes(true), include: "link", failed: "escapes"},
		{in: tree.Includes(true), include: remote("main"), failed: "has no tag main"},
	} {
		problems, text := c.in.Parse(t.Context(), "w.yaml", []byte("include: "+c.include)), ""
		for _, file := range c.in.Files {
			text += file
		}
		if text != c.text || c.in.Failed != (c.failed != "") || !strings.Contains(problems.Error(), c.failed) {
			t.Errorf("%s: read %q: %v", c.include, text, problems)
		}
	}
}

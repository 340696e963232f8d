package worktree

import (
	"path/filepath"
	"testing"
)

func TestDescribe(t *testing.T) {
	dir := worktree(t)
	gitWithPaths(t, dir, "-c", "user.name=Ada", "-c", "user.email=ada@example.com",
		"commit", "--allow-empty", "--author", "Ada <ada@example.com>", "-m", "Round \x1b[1mrefunds\n\nThe body.")
	tree := &Tree{Root: dir}
	subject, author, repo := tree.Describe(t.Context(), "HEAD")
	if subject != "Round [1mrefunds" || author != "Ada" || repo != filepath.Base(dir) {
		t.Errorf("got %q by %q in %q", subject, author, repo)
	}
	gitWithPaths(t, dir, "remote", "add", "origin", "https://ada:password@git.test/acme/shop.git")
	if subject, author, repo := tree.Describe(t.Context(), "missing"); subject != "" || author != "" || repo != "acme/shop" {
		t.Errorf("a missing commit gives %q by %q in %q", subject, author, repo)
	}
}

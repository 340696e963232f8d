package worktree

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestFilesStartAtTheRoot(t *testing.T) {
	root := t.TempDir()
	sub := filepath.Join(root, "sub")
	write := func(name string) {
		if err := os.WriteFile(filepath.Join(root, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(sub, 0o700); err != nil {
		t.Fatal(err)
	}
	write("a")
	write("sub/b")
	for _, args := range [][]string{
		{"init", "-q"},
		{"add", "."},
		{"-c", "user.name=t", "-c", "user.email=t@example.invalid", "-c", "commit.gpgsign=false", "commit", "-qm", "one"},
	} {
		if _, err := Git(t.Context(), root, args...); err != nil {
			t.Fatal(err)
		}
	}
	write("new")
	for commit, want := range map[string][]string{"": {"a", "new", "sub/b"}, "HEAD": {"a", "sub/b"}, "missing": nil} {
		if got := slices.Sorted(slices.Values(Files(t.Context(), sub, commit).ListFiles())); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", commit, got, want)
		}
	}
}

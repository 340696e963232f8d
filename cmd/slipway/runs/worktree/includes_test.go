package worktree

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/actions"
)

func TestIncludesHaveTheLockFile(t *testing.T) {
	t.Parallel()
	const file, workflow = ".github/workflows/ci.yml", "on: push\njobs: {a: {runs-on: ubuntu-latest, steps: [run: make]}}"
	const rootLock, apiLock = "version: v0.0.3 # root\n", "version: v0.0.3 # api\n"
	dir := worktree(t)
	read := func() *Tree {
		tree, err := Read(t.Context(), dir, "")
		if err != nil {
			t.Fatal(err)
		}
		return tree
	}
	before := read()
	for name, text := range map[string]string{actions.LockPath: rootLock, "api/" + actions.LockPath: apiLock} {
		name = filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	mustGit(t, dir, "add .", "commit -qm lock")
	after := read()
	for _, c := range []struct {
		name       string
		in         *Includes
		file, want string
	}{
		{"a commit without one", before.Includes(false), file, ""},
		{"a commit", after.Includes(false), file, rootLock},
		{"the work tree", after.Includes(true), file, rootLock},
		{"a subdirectory", after.Includes(false), "api/" + file, apiLock},
		{"a subdirectory without one", after.Includes(true), "web/" + file, ""},
		{"a file that is sent by its base name", IncludesOfFile(t.Context(), filepath.Join(dir, file)), "ci.yml", rootLock},
		{"a name from another directory", IncludesOfFile(t.Context(), filepath.Join(dir, "api", file)), file, apiLock},
	} {
		problems := c.in.Parse(t.Context(), c.file, []byte(workflow))
		got := c.in.Files["/"+actions.LockPathOf(c.file)]
		if got != c.want || c.in.Failed || c.in.Workflow == nil {
			t.Errorf("%s: read %q, want %q: %v", c.name, got, c.want, problems)
		}
	}
}

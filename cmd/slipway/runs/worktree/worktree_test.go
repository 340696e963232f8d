package worktree

import (
	"archive/tar"
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// worktree makes a git work tree with one commit and a changed file.
func worktree(t *testing.T) string {
	t.Helper()
	dir := t.TempDir()
	put := func(path, text string) {
		full := filepath.Join(dir, path)
		if err := os.MkdirAll(filepath.Dir(full), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(full, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	run := func(args ...string) {
		args = append([]string{"-c", "user.name=t", "-c", "user.email=t@example.com"}, args...)
		if _, err := Git(t.Context(), dir, args...); err != nil {
			t.Fatal(err)
		}
	}
	run("init", "-q", "-b", "main")
	put(".slipway/one.yaml", "steps: committed\n")
	put(".slipway/two.yaml", "steps: two\n")
	put(".slipway/service.yaml", "no workflow\n")
	put(".gitignore", "ignored\n")
	run("add", ".")
	run("commit", "-q", "-m", "one")
	run("tag", "v1")
	put(".slipway/one.yaml", "steps: changed\n")
	put("new.txt", "new\n")
	put("ignored", "x\n")
	return dir
}

func TestReadTree(t *testing.T) {
	t.Parallel()
	dir := worktree(t)
	tree, err := Read(t.Context(), filepath.Join(dir, ".slipway"), "")
	if err != nil {
		t.Fatal(err)
	}
	if len(tree.SHA) != 40 || tree.Branch != "main" || tree.Ref != "refs/heads/main" || tree.Tag != "v1" || !isDirty(t, tree) {
		t.Errorf("tree is %+v", tree)
	}
	tagged, err := Read(t.Context(), dir, "v1")
	if err != nil || tagged.SHA != tree.SHA || tagged.Tag != "v1" || tagged.Branch != "" {
		t.Errorf("v1 is %+v, %v", tagged, err)
	}
	if _, err := Read(t.Context(), dir, "nothing"); err == nil {
		t.Error("an unknown revision is accepted")
	}
	if none, err := Read(t.Context(), t.TempDir(), ""); none != nil || err != nil {
		t.Errorf("outside of git: %+v, %v", none, err)
	}
	if repo, err := tree.Remote(t.Context(), true); err != nil || repo != tree.Root {
		t.Errorf("a fleet on this host fetches from %q, %v", repo, err)
	}
	if _, err := tree.Remote(t.Context(), false); err == nil {
		t.Error("a fleet elsewhere is sent a local path")
	}
}

// Git says nothing of a work tree that belongs to somebody else; that is not to have none.
func TestWorkTreeOfAnother(t *testing.T) {
	needs.Root(t)
	t.Setenv("HOME", t.TempDir()) // whose configuration may trust every folder
	dir := worktree(t)
	if err := os.Chown(dir, 12345, 12345); err != nil {
		t.Fatal(err)
	}
	if tree, err := Read(t.Context(), dir, ""); err == nil || !strings.Contains(err.Error(), "safe.directory") {
		t.Errorf("got %+v, %v", tree, err)
	}
}

func TestFindWorkflow(t *testing.T) {
	t.Parallel()
	tree, err := Read(t.Context(), worktree(t), "")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name  string
		local bool
		want  string
	}{{"one", false, "steps: committed\n"}, {"one", true, "steps: changed\n"}, {"two.yaml", false, "steps: two\n"}, {".slipway/two.yaml", false, "steps: two\n"}} {
		file, err := tree.FindWorkflow(t.Context(), c.name, c.local)
		if err != nil || string(file.Text) != c.want {
			t.Errorf("%q (local %v): %+v, %v", c.name, c.local, file, err)
		}
	}
	for _, name := range []string{"", "three", "service"} {
		for _, local := range []bool{false, true} {
			if file, err := tree.FindWorkflow(t.Context(), name, local); err == nil {
				t.Errorf("%q (local %v) finds %s", name, local, file.Name)
			}
		}
	}
}

func TestPackTreeIsTheSameForTheSameContent(t *testing.T) {
	t.Parallel()
	dir := worktree(t)
	pack := func(paths ...string) []byte {
		var out bytes.Buffer
		if err := Pack(&out, Upload{Tree: &Tree{Root: dir}, Files: paths}, nil); err != nil {
			t.Fatal(err)
		}
		return out.Bytes()
	}
	first := pack("new.txt", ".slipway/one.yaml", "deleted.txt", "")
	if !bytes.Equal(first, pack(".slipway/one.yaml", "new.txt", "new.txt")) {
		t.Error("order and repeats change the archive")
	}
	if err := os.WriteFile(filepath.Join(dir, "new.txt"), []byte("other\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	if bytes.Equal(first, pack("new.txt", ".slipway/one.yaml")) {
		t.Error("another content has the same archive")
	}
}

// Where the file system has no executable bit, the modes come from git's index.
func TestPackWithModesFromTheIndex(t *testing.T) {
	t.Parallel()
	tree := &Tree{Root: t.TempDir()}
	want := map[string]int64{"my script.sh": 0o755, "notes": 0o644}
	for name := range want {
		if err := os.WriteFile(filepath.Join(tree.Root, name), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range [][]string{{"init"}, {"add", "notes"}, {"add", "--chmod=+x", "my script.sh"}} {
		if _, err := Git(t.Context(), tree.Root, args...); err != nil {
			t.Fatal(err)
		}
	}
	executables, err := tree.Executables(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var packed bytes.Buffer
	if err := Pack(&packed, Upload{Tree: tree, Files: []string{"my script.sh", "notes"}}, executables); err != nil {
		t.Fatal(err)
	}
	z, err := zstd.NewReader(&packed)
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	files := tar.NewReader(z)
	for range want {
		h, err := files.Next()
		if err != nil {
			t.Fatal(err)
		}
		if h.Mode != want[h.Name] {
			t.Errorf("%s has mode %o, want %o", h.Name, h.Mode, want[h.Name])
		}
	}
}

func isDirty(t *testing.T, tree *Tree) bool {
	t.Helper()
	dirty, err := tree.IsDirty(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return dirty
}

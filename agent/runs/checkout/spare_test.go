package checkout

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/workspacefiles"
	"github.com/slipway-ci/slipway/shared/ci"
)

// chain prepares the continued steps of one run, each without the files of its ancestors.
type chain struct {
	t       *testing.T
	m       *Manager
	req     Request
	created time.Time
}

func newChain(t *testing.T) *chain {
	t.Helper()
	repo := t.TempDir()
	gitIn(t, repo, "init", "-q", "-b", "main")
	for _, name := range []string{"top", "src/a", "src/b", "src/deep/c", "lib/kept"} {
		write(t, filepath.Join(repo, name), "text of "+name)
	}
	c := &chain{t: t, m: New(Config{Dir: t.TempDir(), Paths: true}), created: time.Now().Add(-time.Hour)}
	c.must(os.Symlink("src/a", filepath.Join(repo, "link")))
	c.req = Request{Tenant: "t", Run: "run", Workflow: "w", Source: ci.Source{Repo: repo, SHA: commit(t, repo), Branch: "main"}}
	return c
}

func (c *chain) must(err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
}

// prepare returns the root of the checkout.
func (c *chain) prepare(attempt ci.AttemptID, ancestors ...ci.AttemptID) (string, *workspacefiles.Start) {
	c.t.Helper()
	left := &ci.Inheritance{Writers: ancestors, Workspace: ci.WorkspacePlan{Time: c.created}.Encode()}
	start, err := workspacefiles.NewStart(attempt, &ci.Step{ID: string(attempt), Checkout: c.req.Checkout}, left, "seed")
	c.must(err)
	req := c.req
	req.Attempt, req.Step, req.Start = attempt, string(attempt), start
	ws, err := c.m.Prepare(c.t.Context(), req, quiet)
	c.must(err)
	c.must(start.Scan(c.t.Context(), ws.Dir))
	return filepath.Join(ws.Dir, req.Checkout.Path), start
}

// run executes a script as a step, and releases its workspace. It returns the time of lib/kept, which only a reused file keeps.
// inherited stands for the changes of ancestors.
func (c *chain) run(attempt ci.AttemptID, inherited, script string, ancestors ...ci.AttemptID) time.Time {
	c.t.Helper()
	ctx := c.t.Context()
	dir, start := c.prepare(attempt, ancestors...)
	c.must(start.MoveIn(ctx, c.t.TempDir()))
	c.shell(dir, inherited)
	size, err := start.SetTimes(ctx, quiet)
	c.must(errors.Join(err, c.m.RefreshIndex(ctx, attempt, size), start.NoteRepository(ctx), start.Finish(nil, nil, nil)))
	modified := c.timeOfKept(dir)
	c.shell(dir, script)
	_, err = start.Leave(ctx, workspacefiles.Leaving{
		Seed: "seed", Save: func(time.Time) error { return nil }, Offer: func(u *workspacefiles.Unchanged) { c.m.Offer(attempt, u) },
	})
	c.must(errors.Join(err, c.m.Release(attempt)))
	return modified
}

func (c *chain) shell(dir, script string) {
	c.t.Helper()
	cmd := exec.CommandContext(c.t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		c.t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

func (c *chain) timeOfKept(dir string) time.Time {
	c.t.Helper()
	info, err := os.Lstat(filepath.Join(dir, "lib/kept"))
	c.must(err)
	return info.ModTime()
}

// describe has all that a step can learn about a checkout, except for times and inodes.
func (c *chain) describe(dir string) map[string]string {
	c.t.Helper()
	found := map[string]string{
		"git diff-files": gitIn(c.t, dir, "diff-files"),
		"git ls-files":   gitIn(c.t, dir, "ls-files", "--stage", "-v"),
		"git status":     gitIn(c.t, dir, "status", "--porcelain", "--branch", "--ignored"),
		"git reflog":     gitIn(c.t, dir, "reflog"),
	}
	c.must(fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		c.must(err)
		if name == ".git" {
			return fs.SkipDir
		}
		full := filepath.Join(dir, name)
		info, err := d.Info()
		c.must(err)
		content, _ := os.Readlink(full)
		if info.Mode().IsRegular() {
			content = read(c.t, full)
		}
		st, _ := info.Sys().(*syscall.Stat_t)
		attributes, _ := unix.Llistxattr(full, nil)
		found[name] = fmt.Sprint(info.Mode(), st.Uid, st.Gid, st.Nlink, attributes, content)
		return nil
	}))
	return found
}

func TestSpareEqualsNewCheckout(t *testing.T) {
	t.Parallel()
	const hideChange = "git update-index --skip-worktree top; git rm -q --cached src/b"
	for name, test := range map[string]struct {
		checkout          ci.Checkout
		inherited, script string
	}{
		"no change":                       {},
		"new files":                       {script: "mkdir out empty; touch out/app src/a.o; mkfifo src/deep/pipe"},
		"an edit of the same size":        {script: "cp -p src/a old; echo 'text of src/' >src/a; touch -r old src/a"},
		"deletions":                       {script: "rm -r src/deep top link"},
		"swapped files":                   {script: "mv src/a x; mv src/b src/a; mv x src/b"},
		"a link in place of a directory":  {script: "mv src real; ln -s real src"},
		"modes":                           {script: "chmod 666 src/a; chmod 755 top; chmod 2777 src/deep"},
		"a hard link":                     {script: "ln src/a .git/linked; ln src/b copy"},
		"a nested repository":             {script: "git init -q src/deep"},
		"a changed index":                 {script: hideChange},
		"a deleted repository":            {script: "rm -rf .git"},
		"an ancestor's index":             {inherited: hideChange},
		"an ancestor's files and modes":   {inherited: "cp src/a x; mv x src/a; chmod 700 src/deep top; echo >src/b"},
		"a shallow checkout below a path": {checkout: ci.Checkout{Depth: 1, Path: "go/src"}, script: "touch ../x; rm src/a"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newChain(t)
			c.req.Checkout = test.checkout
			fresh, _ := c.prepare("fresh")
			c.run("first", "", "")
			modified := c.run("second", test.inherited, test.script, "first")
			dir, _ := c.prepare("third", "first", "second")
			if !c.timeOfKept(dir).Equal(modified) {
				t.Error("the checkout has written an unchanged file again")
			}
			got, want := c.describe(dir), c.describe(fresh)
			if !maps.Equal(got, want) {
				t.Errorf("the checkout has\n%q\nand a new one has\n%q", got, want)
			}
		})
	}
}

func TestOnlyOneDependentGetsASpare(t *testing.T) {
	t.Parallel()
	c := newChain(t)
	modified := c.run("first", "", "")
	reuses := func(attempt ci.AttemptID, ancestors ...ci.AttemptID) bool {
		dir, _ := c.prepare(attempt, ancestors...)
		return c.timeOfKept(dir).Equal(modified)
	}
	if reuses("parallel") {
		t.Error("a parallel step has got the spare")
	}
	c.req.Run = "other"
	if reuses("debug", "first") {
		t.Error("another run has got the spare")
	}
	c.req.Run = "run"
	if !reuses("second", "first") || reuses("sibling", "first") {
		t.Error("the spare should go to the first dependent alone")
	}
}

func TestSpareCanBeDeleted(t *testing.T) {
	t.Parallel()
	for name, remove := range map[string]func(*Manager) error{
		"by a sweep": func(m *Manager) error { return m.Reclaim(func(ci.AttemptID) bool { return false }) },
		"by its age": func(m *Manager) error { m.dropSpare("first"); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newChain(t)
			c.run("first", "", "")
			c.must(remove(c.m))
			left, err := filepath.Glob(filepath.Join(c.m.cfg.Dir, "work/*/*/*"))
			if err != nil || len(left) > 0 {
				t.Errorf("%v remains: %v", left, err)
			}
			dir, _ := c.prepare("second", "first")
			if read(t, filepath.Join(dir, "src/deep/c")) != "text of src/deep/c" {
				t.Error("the dependent's checkout is incomplete")
			}
		})
	}
}

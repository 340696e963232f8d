package worktree

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/runs/sourcearchive"
)

func TestMain(m *testing.M) {
	cache, err := os.MkdirTemp("", "worktree-test-")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(cache)
	err = os.Setenv("XDG_CACHE_HOME", cache)
	if err != nil {
		panic(err)
	}
	m.Run()
}

// memoryStore is a Store that counts the bytes that it receives.
type memoryStore struct {
	refusesLayers bool
	archives      map[string][]byte
	received      int64
}

func (m *memoryStore) Offer(_ context.Context, a Archive) (exists, acceptsLayers bool, _ error) {
	return m.archives[a.Sum] != nil, !m.refusesLayers, nil
}

func (m *memoryStore) Put(_ context.Context, a Archive, content *os.File) (err error) {
	if m.archives == nil {
		m.archives = map[string][]byte{}
	}
	m.received += a.Size
	m.archives[a.Sum], err = io.ReadAll(io.NewSectionReader(content, 0, a.Size))
	return err
}

func (m *memoryStore) upload(t *testing.T, dir string, opt SnapshotOptions) (sum string) {
	t.Helper()
	tree, err := Read(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	if opt.Base.Branch == "" {
		opt.Base = tree.Base(t.Context())
	}
	snapshot, err := tree.Snapshot(t.Context(), opt)
	if err != nil {
		t.Fatal(err)
	}
	defer snapshot.Close()
	sum, err = snapshot.Upload(t.Context(), m)
	if err != nil {
		t.Fatal(err)
	}
	return sum
}

// unpack does what an agent does with an archive.
func (m *memoryStore) unpack(t *testing.T, sum string) string {
	t.Helper()
	dir := t.TempDir()
	open := func(sum string) (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(m.archives[sum])), nil }
	for entry, err := range sourcearchive.Entries(open, sum, sourcearchive.Limits{}) {
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, entry.Name)
		data, readErr := io.ReadAll(entry.Reader)
		err = errors.Join(readErr, os.MkdirAll(filepath.Dir(path), 0o755))
		switch entry.Typeflag {
		case tar.TypeDir:
			err = errors.Join(err, os.MkdirAll(path, 0o755))
		case tar.TypeSymlink:
			err = errors.Join(err, os.Symlink(entry.Linkname, path))
		default:
			err = errors.Join(err, os.WriteFile(path, data, fs.FileMode(entry.Mode)))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if !m.refusesLayers {
		gitIn(t, dir, "read-tree HEAD")
	}
	return dir
}

func gitIn(t *testing.T, dir, command string) string {
	t.Helper()
	out, err := Git(t.Context(), dir, strings.Fields("-c user.name=t -c user.email=t@example.com "+command)...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func shellIn(t *testing.T, dir, script string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GIT_AUTHOR_NAME=t", "GIT_COMMITTER_NAME=t", "EMAIL=t@example.com", "GIT_ALLOW_PROTOCOL=file")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// filesOf describes each file of a checkout by its type, its executable bit and its content.
func filesOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() && d.Name() == ".git" {
			return fs.SkipDir
		}
		if err != nil || d.IsDir() || d.Name() == ".git" {
			return err
		}
		info, err := d.Info()
		target, _ := os.Readlink(filepath.Join(dir, name))
		data, _ := os.ReadFile(filepath.Join(dir, name))
		files[name] = fmt.Sprintf("%v %q %q", info.Mode()&(fs.ModeType|0o100), target, data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

const firstCommit = "git init -q -b main; mkdir dir; echo one | tee file >dir/inner; git add -A; git commit -qm one"

func TestUploadedTreeIsARepository(t *testing.T) {
	t.Parallel()
	for _, store := range []*memoryStore{{}, {refusesLayers: true}} {
		dir := worktree(t)
		for _, command := range []string{
			"update-ref refs/remotes/origin/main HEAD", "add -A", "commit -q --allow-empty -m two", "tag -a v2 -m v2", "branch private",
			"remote add origin https://user:password@example.com/repo.git",
		} {
			gitIn(t, dir, command)
		}
		full := store.unpack(t, store.upload(t, dir, SnapshotOptions{}))
		for _, command := range []string{"status --porcelain", "describe --dirty", "log --format=%H", "tag", "symbolic-ref HEAD", "diff origin/main", "fsck"} {
			got, want := gitIn(t, full, command), gitIn(t, dir, command)
			if got != want {
				t.Errorf("git %s prints %q, want %q", command, got, want)
			}
		}
		got := gitIn(t, full, "for-each-ref --format=%(refname) refs/heads") + gitIn(t, full, "config --local --list")
		if strings.Contains(got, "private") || strings.Contains(got, "password") || !strings.Contains(got, "remote.origin.url=https://example.com/repo.git") {
			t.Errorf("want the origin, and no local branch or login: %s", got)
		}

		clear(store.archives)
		gitIn(t, dir, "checkout -q --detach")
		truncated := store.unpack(t, store.upload(t, dir, SnapshotOptions{MaxHistory: 1}))
		got = gitIn(t, truncated, "rev-list --count HEAD") + " " + gitIn(t, truncated, "describe") + " " + gitIn(t, truncated, "rev-parse --abbrev-ref HEAD")
		if got != "1 v2 HEAD" {
			t.Errorf("a truncated history has count, tag and branch %q", got)
		}
		gitIn(t, truncated, "fsck")
	}
}

// The judge is a clone of the commit that the user would make with `git add -A`.
func TestUploadIsTheCheckoutOfTheUsersCommit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	const crypt = "git config filter.crypt.clean 'tr a-z n-za-m'; git config filter.crypt.smudge 'tr a-z n-za-m'; echo 'secret filter=crypt' >.gitattributes; "
	const submodule = "git init -q ../sub; echo a >../sub/a; git -C ../sub add a; git -C ../sub commit -qm a; git submodule -q add ../sub sub; git commit -qm sub; "
	for name, change := range map[string]string{
		"an edit":                       "echo two >file",
		"a staged edit, edited again":   "echo two >file; git add file; echo three >file",
		"a deletion":                    "rm file",
		"a staged deletion":             "git rm -q file",
		"an untracked, ignored file":    "git rm -q --cached file; echo file >.gitignore",
		"a rename":                      "git mv dir moved",
		"a file becomes a directory":    "rm file; mkdir file; echo a >file/inner",
		"a directory becomes a file":    "rm -r dir; echo a >dir",
		"a directory becomes a link":    "mv dir other; ln -s other dir",
		"a mode":                        "chmod +x file",
		"unusual names":                 `echo a >'-n *'; echo b >"$(printf 'two\nlines')"; echo c >é; echo d >"$(printf 'a\ttab')"`,
		"a conflict":                    "git switch -qc a; echo a >file; git commit -qam a; git switch -q -; echo b >file; git commit -qam b; ! git merge -q a",
		"a new encrypted file":          crypt + "echo password >secret",
		"a committed encrypted file":    crypt + "echo password >secret; git add -A; git commit -qm secret; echo two >file",
		"skip-worktree":                 "git update-index --skip-worktree file; echo password >file; echo two >dir/inner",
		"assume-unchanged":              "git update-index --assume-unchanged file; echo password >file; echo two >dir/inner",
		"intent to add":                 "echo a >new; git add -N new",
		"modes that git ignores":        "git config core.fileMode false; chmod +x file; echo two >dir/inner",
		"a mode only in the index":      "git config core.fileMode false; git update-index --chmod=+x file",
		"a split index":                 "git update-index --split-index; echo two >file",
		"a sparse checkout":             "git sparse-checkout set --cone other; echo two >file",
		"a sparse index":                "git sparse-checkout set --cone --sparse-index other; echo two >file",
		"the user's line endings":       `git config core.autocrlf true; printf 'a\r\nb\r\n' >file`,
		"new attributes for old files":  "echo 'file text eol=crlf' >.gitattributes; echo 'dir/inner export-ignore' >>.gitattributes",
		"a submodule without its files": "mkdir sub; git update-index --add --cacheinfo 160000,$(git rev-parse HEAD),sub; git commit -qm sub; echo two >file",
		"a submodule":                   submodule + "echo two >file",
		"a submodule at another commit": submodule + "echo b >../sub/a; git -C ../sub commit -qam b; git -C sub pull -q",
		"Git LFS":                       "git lfs install --local; git lfs track '*.bin'; seq 500 >a.bin; git add -A; git commit -qm a; seq 600 >b.bin",
		"changed Git LFS":               "git lfs install --local; git lfs track '*.bin'; seq 500 >a.bin; git add -A; git commit -qm a; seq 600 >a.bin",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			top := t.TempDir()
			dir := filepath.Join(top, "work")
			shellIn(t, top, "mkdir work; cd work; "+firstCommit+"; git update-ref refs/remotes/origin/main HEAD")
			layered, complete := &memoryStore{}, &memoryStore{refusesLayers: true}
			opt := SnapshotOptions{Submodules: SubmodulesBesideCommit}
			layered.upload(t, dir, opt)
			clone := "git clone -q work clone; git -C clone submodule -q update --init 2>/dev/null || true"
			if strings.Contains(change, "git lfs") {
				needs.Program(t, "git-lfs")
				clone += "; git -C clone lfs install --local; git -C clone lfs pull"
			}
			shellIn(t, dir, change)

			state := func() string { return gitIn(t, dir, "status --porcelain") + gitIn(t, dir, "count-objects") }
			before := state()
			sum := layered.upload(t, dir, opt)
			if layered.upload(t, dir, opt) != sum {
				t.Error("the same tree gives another archive")
			}
			uploads := []string{layered.unpack(t, sum), complete.unpack(t, complete.upload(t, dir, opt))}
			after := state()
			if after != before {
				t.Errorf("the user's repository has changed from\n%s\nto\n%s", before, after)
			}

			shellIn(t, top, "git -C work add -A; git -C work commit -qm real; "+clone)
			want := filesOf(t, filepath.Join(top, "clone"))
			for _, upload := range uploads {
				const parentAndTree = "rev-parse HEAD^ HEAD^{tree}"
				if gitIn(t, upload, parentAndTree) != gitIn(t, dir, parentAndTree) {
					t.Errorf("the upload's commit has other files than the real one:\n%s", gitIn(t, upload, "show --stat"))
				}
				got := filesOf(t, upload)
				if !maps.Equal(got, want) {
					t.Errorf("the upload has the files\n%v\nand a clone\n%v", got, want)
				}
				gitIn(t, upload, "fsck")
			}
		})
	}
}

func TestOnlyChangesAreUploadedAgain(t *testing.T) {
	t.Parallel()
	for name, opt := range map[string]SnapshotOptions{"a complete history": {}, "a truncated history": {MaxHistory: 1}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, store := t.TempDir(), &memoryStore{}
			shellIn(t, dir, "head -c 300000 /dev/urandom >large; "+firstCommit)
			store.upload(t, dir, opt)
			first := store.received
			for _, change := range []string{"echo two >file", "git switch -qc topic; git commit -qam two", "git switch -qc other main; echo three >file"} {
				shellIn(t, dir, change)
				got := filesOf(t, store.unpack(t, store.upload(t, dir, opt)))
				if !maps.Equal(got, filesOf(t, dir)) {
					t.Errorf("after %s, the upload has other files", change)
				}
			}
			if store.received-first > first/20 {
				t.Errorf("the first upload had %d bytes, and three small changes %d", first, store.received-first)
			}
		})
	}
}

func TestUploadHasNoCommitOfAnotherBranch(t *testing.T) {
	t.Parallel()
	dir, store := t.TempDir(), &memoryStore{}
	shellIn(t, dir, firstCommit+"; git branch fork; echo private >file; git commit -qam private")
	private := gitIn(t, dir, "rev-parse HEAD")
	store.upload(t, dir, SnapshotOptions{})
	shellIn(t, dir, "git switch -q fork")
	_, err := Git(t.Context(), store.unpack(t, store.upload(t, dir, SnapshotOptions{})), "cat-file", "-e", private)
	if err == nil {
		t.Error("the upload has the commit of the earlier upload")
	}
}

func TestIncompleteClonesAreUploaded(t *testing.T) {
	t.Parallel()
	for name, flags := range map[string]string{"shallow": "--depth=1", "partial": "--filter=blob:none", "partial and sparse": "--filter=blob:none --sparse"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			top, store := t.TempDir(), &memoryStore{}
			shellIn(t, top, "mkdir origin; cd origin; "+firstCommit+"; echo two >file; git commit -qam two; git config uploadpack.allowFilter true; "+
				"cd ..; git clone -q "+flags+` "file://$PWD/origin" clone; echo three | tee origin/file >clone/file`)
			upload := store.unpack(t, store.upload(t, filepath.Join(top, "clone"), SnapshotOptions{PullRequest: true}))
			gitIn(t, upload, "fsck")
			got, want := filesOf(t, upload), filesOf(t, filepath.Join(top, "origin"))
			if !maps.Equal(got, want) {
				t.Errorf("got the files %v, want %v", got, want)
			}
		})
	}
}

func TestPullRequestAlwaysGetsACommit(t *testing.T) {
	t.Parallel()
	dir, store := worktree(t), &memoryStore{}
	gitIn(t, dir, "add -A")
	gitIn(t, dir, "commit -q --allow-empty -m two")
	head := gitIn(t, dir, "rev-parse HEAD")
	clone := store.unpack(t, store.upload(t, dir, SnapshotOptions{PullRequest: true, Base: Base{Branch: "trunk", Commit: head}}))
	got := gitIn(t, clone, "rev-parse HEAD^ origin/trunk refs/pull/0/merge^ --abbrev-ref HEAD")
	want := strings.Repeat(head+"\n", 3) + "slipway-try"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestCommittedBranchKeepsItsLastChange(t *testing.T) {
	t.Parallel()
	for name, limit := range map[string]int64{"a complete history": 0, "a truncated history": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, store := t.TempDir(), &memoryStore{}
			shellIn(t, dir, firstCommit+"; git switch -qc topic; echo two >file; git commit -qam two; echo three >dir/inner; git commit -qam three -m body")
			upload := store.unpack(t, store.upload(t, dir, SnapshotOptions{PullRequest: true, MaxHistory: limit}))
			gitIn(t, upload, "fsck")
			const show = "show --format=%P%an%ae%ad%B"
			got, want := gitIn(t, upload, show), gitIn(t, dir, show)
			if got != want || gitIn(t, upload, "rev-parse HEAD") == gitIn(t, dir, "rev-parse HEAD") {
				t.Errorf("want a copy of\n%s\ngot\n%s", want, got)
			}
		})
	}
}

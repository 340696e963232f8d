package worktree

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func packWithHistory(t *testing.T, dir string, opt HistoryOptions) []byte {
	t.Helper()
	tree, err := Read(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	files, err := tree.Files(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	history, err := tree.History(t.Context(), opt)
	if err != nil {
		t.Fatal(err)
	}
	defer history.Close()
	var out bytes.Buffer
	if err := Pack(&out, Upload{Tree: tree, Files: files, History: history}, nil); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func unpack(t *testing.T, archive []byte) string {
	t.Helper()
	dir := t.TempDir()
	z, err := zstd.NewReader(bytes.NewReader(archive))
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	for in := tar.NewReader(z); ; {
		h, err := in.Next()
		if errors.Is(err, io.EOF) {
			return dir
		} else if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, h.Name)
		if h.Typeflag == tar.TypeDir {
			err = os.MkdirAll(path, 0o755)
		} else {
			data, readErr := io.ReadAll(in)
			err = errors.Join(readErr, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, data, 0o644))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

func gitIn(t *testing.T, dir, command string) string {
	t.Helper()
	out, err := Git(t.Context(), dir, strings.Fields("-c user.name=t -c user.email=t@example.com "+command)...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestUploadedTreeIsARepository(t *testing.T) {
	t.Parallel()
	dir := worktree(t)
	for _, command := range []string{
		"update-ref refs/remotes/origin/main HEAD", "add -A", "commit -q --allow-empty -m two", "tag -a v2 -m v2", "branch private",
		"remote add origin https://user:password@example.com/repo.git",
	} {
		gitIn(t, dir, command)
	}
	whole := HistoryOptions{Limit: MaxHistory}
	archive := packWithHistory(t, dir, whole)
	if !bytes.Equal(archive, packWithHistory(t, dir, whole)) {
		t.Error("the same tree gives another archive")
	}
	full := unpack(t, archive)
	for _, command := range []string{"status --porcelain", "describe --dirty", "log --format=%H", "tag", "symbolic-ref HEAD", "diff origin/main", "fsck"} {
		if got, want := gitIn(t, full, command), gitIn(t, dir, command); got != want {
			t.Errorf("git %s prints %q, want %q", command, got, want)
		}
	}
	got := gitIn(t, full, "for-each-ref --format=%(refname) refs/heads") + gitIn(t, full, "config --local --list")
	if strings.Contains(got, "private") || strings.Contains(got, "password") || !strings.Contains(got, "remote.origin.url=https://example.com/repo.git") {
		t.Errorf("want the origin, and no local branch or login: %s", got)
	}

	gitIn(t, dir, "checkout -q --detach")
	truncated := unpack(t, packWithHistory(t, dir, HistoryOptions{Limit: 1}))
	got = gitIn(t, truncated, "rev-list --count HEAD") + " " + gitIn(t, truncated, "describe") + " " + gitIn(t, truncated, "rev-parse --abbrev-ref HEAD")
	if got != "1 v2 HEAD" {
		t.Errorf("a truncated history has count, tag and branch %q", got)
	}
}

// The judge is the commit that the user would make with `git add -A`.
func TestLocalChangesGetACommit(t *testing.T) {
	t.Parallel()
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
		"unusual names":                 `echo a >'-n *'; echo b >"$(printf 'two\nlines')"; echo c >é`,
		"a conflict":                    "git switch -qc a; echo a >file; git commit -qam a; git switch -q -; echo b >file; git commit -qam b; ! git merge -q a",
		"a submodule without its files": "mkdir sub; git update-index --add --cacheinfo 160000,$(git rev-parse HEAD),sub; git commit -qm sub; echo two >file",
		"a submodule at another commit": "git init -q sub; git -C sub commit -q --allow-empty -m a; git add sub; git commit -qm sub; git -C sub commit -q --allow-empty -m b",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			script := exec.Command("sh", "-ec", "git init -q -b main; mkdir dir; echo one | tee file >dir/inner; git add -A; git commit -qm one; "+change)
			script.Dir = dir
			script.Env = append(os.Environ(), "GIT_AUTHOR_NAME=t", "GIT_COMMITTER_NAME=t", "EMAIL=t@example.com")
			out, err := script.CombinedOutput()
			if err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			before := gitIn(t, dir, "status --porcelain") + gitIn(t, dir, "count-objects")
			archive := packWithHistory(t, dir, HistoryOptions{Limit: MaxHistory})
			if !bytes.Equal(archive, packWithHistory(t, dir, HistoryOptions{Limit: MaxHistory})) {
				t.Error("the same tree gives another archive")
			}
			if after := gitIn(t, dir, "status --porcelain") + gitIn(t, dir, "count-objects"); after != before {
				t.Errorf("the user's repository has changed from\n%s\nto\n%s", before, after)
			}
			got := gitIn(t, unpack(t, archive), "rev-parse HEAD^ HEAD^{tree}")
			gitIn(t, dir, "add -A")
			if want := gitIn(t, dir, "rev-parse HEAD") + "\n" + gitIn(t, dir, "write-tree"); got != want {
				t.Errorf("the commit has the parent and tree\n%s\nwant\n%s", got, want)
			}
		})
	}
}

func TestPullRequestAlwaysGetsACommit(t *testing.T) {
	t.Parallel()
	dir := worktree(t)
	gitIn(t, dir, "add -A")
	gitIn(t, dir, "commit -q --allow-empty -m two")
	head := gitIn(t, dir, "rev-parse HEAD")
	clone := unpack(t, packWithHistory(t, dir, HistoryOptions{Limit: MaxHistory, PullRequest: &Base{Branch: "trunk", Commit: head}}))
	got := gitIn(t, clone, "rev-parse HEAD^ origin/trunk refs/pull/0/merge^ --abbrev-ref HEAD")
	if want := strings.Repeat(head+"\n", 3) + "slipway-try"; got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

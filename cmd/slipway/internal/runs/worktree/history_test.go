package worktree

import (
	"archive/tar"
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"
)

func packWithHistory(t *testing.T, dir string, limit int64) []byte {
	t.Helper()
	tree, err := Read(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	files, err := tree.Files(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	history, err := tree.History(t.Context(), limit)
	if err != nil {
		t.Fatal(err)
	}
	defer history.Close()
	var out bytes.Buffer
	if err := Pack(&out, Upload{Tree: tree, Files: files}, nil, history); err != nil {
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

func TestUploadedTreeIsARepository(t *testing.T) {
	t.Parallel()
	dir := worktree(t)
	git := func(dir, command string) string {
		t.Helper()
		out, err := Git(t.Context(), dir, strings.Fields("-c user.name=t -c user.email=t@example.com "+command)...)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}
	for _, command := range []string{
		"update-ref refs/remotes/origin/main HEAD", "commit -q --allow-empty -m two", "tag -a v2 -m v2", "branch private",
		"remote add origin https://user:password@example.com/repo.git",
	} {
		git(dir, command)
	}
	archive := packWithHistory(t, dir, MaxHistory)
	if !bytes.Equal(archive, packWithHistory(t, dir, MaxHistory)) {
		t.Error("the same tree gives another archive")
	}
	full := unpack(t, archive)
	for _, command := range []string{"status --porcelain", "describe --dirty", "log --format=%H", "tag", "symbolic-ref HEAD", "diff origin/main", "fsck"} {
		if got, want := git(full, command), git(dir, command); got != want {
			t.Errorf("git %s prints %q, want %q", command, got, want)
		}
	}
	if got := git(full, "for-each-ref --format=%(refname) refs/heads") + git(full, "config --local --list"); strings.Contains(got, "private") || strings.Contains(got, "password") {
		t.Errorf("local branches or configuration were uploaded: %s", got)
	}

	git(dir, "checkout -q --detach")
	truncated := unpack(t, packWithHistory(t, dir, 1))
	if got := git(truncated, "rev-list --count HEAD") + " " + git(truncated, "describe") + " " + git(truncated, "rev-parse --abbrev-ref HEAD"); got != "1 v2 HEAD" {
		t.Errorf("a truncated history has count, tag and branch %q", got)
	}
}

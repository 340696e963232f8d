package checkout

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/ci"
)

// repository makes a repository with two commits and returns their ids.
func repository(t *testing.T) (dir, first, second string) {
	t.Helper()
	dir = t.TempDir()
	gitIn(t, dir, "init", "-q", "-b", "main")
	write(t, filepath.Join(dir, "a.txt"), "one\n")
	first = commit(t, dir)
	write(t, filepath.Join(dir, "a.txt"), "two\n")
	write(t, filepath.Join(dir, "b", "c.txt"), "c\n")
	return dir, first, commit(t, dir)
}

// commit commits all that is there and returns the id.
func commit(t *testing.T, dir string) string {
	t.Helper()
	gitIn(t, dir, "add", ".")
	gitIn(t, dir, "commit", "-q", "-m", "more")
	return gitIn(t, dir, "rev-parse", "HEAD")
}

func gitIn(t *testing.T, dir string, args ...string) string {
	t.Helper()
	cmd := exec.Command("git", args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "GIT_COMMITTER_DATE=2001-01-01T00:00:00Z", "GIT_AUTHOR_NAME=t", "GIT_AUTHOR_EMAIL=t@example.com", "GIT_COMMITTER_NAME=t", "GIT_COMMITTER_EMAIL=t@example.com")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("git %v: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(string(out))
}

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func quiet(string) {}

func TestExactCommit(t *testing.T) {
	t.Parallel()
	repo, first, second := repository(t)
	m := New(Config{Dir: t.TempDir(), Paths: true})
	for i, want := range []struct{ sha, text string }{{first, "one\n"}, {second, "two\n"}, {first, "one\n"}} {
		req := Request{Attempt: ci.AttemptID(rune('a' + i)), Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: want.sha, Branch: "main", Tag: "v1.2"}}
		ws, err := m.Prepare(t.Context(), req, quiet)
		if err != nil {
			t.Fatal(err)
		}
		if got := read(t, filepath.Join(ws.Dir, "a.txt")); got != want.text {
			t.Errorf("commit %d: a.txt is %q, want %q", i, got, want.text)
		}
		head, err := m.gitOutput(t.Context(), ws.Dir, "rev-parse", "HEAD")
		if err != nil || head != want.sha {
			t.Errorf("HEAD is %q (%v), want %q", head, err, want.sha)
		}
		if branch, _ := m.gitOutput(t.Context(), ws.Dir, "branch", "--show-current"); branch != "main" {
			t.Errorf("branch is %q", branch)
		}
		if tag, err := m.gitOutput(t.Context(), ws.Dir, "describe", "--tags", "--exact-match"); tag != "v1.2" {
			t.Errorf("tag is %q (%v)", tag, err)
		}
		if err := os.Lchown(filepath.Join(ws.Dir, "a.txt"), os.Getuid(), os.Getgid()); err != nil { // as for the step's user
			t.Fatal(err)
		}
		gitIn(t, ws.Dir, "diff-index", "--quiet", "HEAD") // which reads no file
		write(t, filepath.Join(ws.Dir, "left"), "over")
		if err := m.Release(req.Attempt); err != nil {
			t.Fatal(err)
		}
		if _, err := os.Stat(ws.Dir); !os.IsNotExist(err) {
			t.Errorf("the workspace is still there: %v", err)
		}
	}
}

func TestDepthAndPath(t *testing.T) {
	t.Parallel()
	repo, _, second := repository(t)
	m := New(Config{Dir: t.TempDir(), Paths: true})
	req := Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: second}, Checkout: ci.Checkout{Depth: 1, Path: "src/x"}}
	ws, err := m.Prepare(t.Context(), req, quiet)
	if err != nil {
		t.Fatal(err)
	}
	count, err := m.gitOutput(t.Context(), filepath.Join(ws.Dir, "src", "x"), "rev-list", "--count", "HEAD")
	if err != nil || count != "1" {
		t.Errorf("a depth of 1 has %s commits (%v)", count, err)
	}
	req.Attempt, req.Step, req.Checkout.Path = "b", "other", "../out"
	if _, err := m.Prepare(t.Context(), req, quiet); ci.KindOf(err) != ci.Invalid {
		t.Errorf("a path out of the workspace: %v", err)
	}
}

// Containers that a step starts see its workspace, and no mirror.
func TestShownWithoutMirror(t *testing.T) {
	t.Parallel()
	repo, first, second := repository(t)
	for _, sha := range []string{first, second} {
		m := New(Config{Dir: t.TempDir(), Paths: true})
		ws, err := m.Prepare(t.Context(), Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: sha}, Shown: true}, quiet)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(ws.Mirror); err != nil {
			t.Fatal(err)
		}
		if out, err := m.gitOutput(t.Context(), ws.Dir, "status", "--porcelain"); err != nil || out != "" {
			t.Errorf("status %q, %v", out, err)
		}
		if out, err := m.gitOutput(t.Context(), ws.Dir, "log", "-1", "--format=%H"); err != nil || out != sha {
			t.Errorf("log %q, %v, want %s", out, err, sha)
		}
	}
}

func TestWorkspacesAreExclusive(t *testing.T) {
	t.Parallel()
	m := New(Config{Dir: t.TempDir()})
	req := Request{Tenant: "t", Workflow: "w", Step: "s", Checkout: ci.Checkout{Disabled: true}}
	dirs := map[string]bool{}
	for _, a := range []ci.AttemptID{"a", "b", "c"} {
		req.Attempt = a
		ws, err := m.Prepare(t.Context(), req, quiet)
		if err != nil {
			t.Fatal(err)
		}
		dirs[ws.Dir] = true
	}
	if len(dirs) != 3 {
		t.Fatalf("three attempts share workspaces: %v", dirs)
	}
	again := New(Config{Dir: m.cfg.Dir})
	kept := filepath.Join(m.cfg.Dir, "work", "t", "w", "s")
	again.Adopt("a", Workspace{Dir: kept})
	if err := again.Sweep(); err != nil {
		t.Fatal(err)
	}
	left, _ := filepath.Glob(filepath.Join(m.cfg.Dir, "work", "*", "*", "*"))
	if len(left) != 1 || left[0] != kept {
		t.Errorf("after the sweep there are %v, want only %s", left, kept)
	}
}

// An attempt that had given its workspace back before its agent died takes nothing from the
// one that has it now.
func TestReleaseOfAnothers(t *testing.T) {
	t.Parallel()
	req := Request{Attempt: "now", Tenant: "t", Workflow: "w", Step: "s", Checkout: ci.Checkout{Disabled: true}}
	m := New(Config{Dir: t.TempDir()})
	ws, err := m.Prepare(t.Context(), req, quiet)
	if err != nil {
		t.Fatal(err)
	}
	later := New(m.cfg)
	later.Adopt("before", ws)
	later.Adopt("now", ws)
	if err := later.Release("before"); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(ws.Dir); err != nil {
		t.Errorf("the workspace is gone: %v", err)
	}
	req.Attempt = "next"
	if dir, err := later.Lease(req); err != nil || dir == ws.Dir {
		t.Errorf("it is given to a third one: %s, %v", dir, err)
	}
	if err := later.Release("now"); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(ws.Dir); !os.IsNotExist(err) {
		t.Errorf("its own attempt leaves it: %v", err)
	}
}

func TestFailuresSayWhat(t *testing.T) {
	t.Parallel()
	repo, first, _ := repository(t)
	m := New(Config{Dir: t.TempDir(), Paths: true})
	for name, c := range map[string]struct {
		source ci.Source
		want   string
	}{
		"unknown commit": {ci.Source{Repo: repo, SHA: strings.Repeat("0", 39) + "1"}, "push it first"},
		"no repository":  {ci.Source{Repo: filepath.Join(repo, "nowhere"), SHA: first}, "cannot fetch from"},
		"short id":       {ci.Source{Repo: repo, SHA: first[:10]}, "not a full commit id"},
	} {
		_, err := m.Prepare(t.Context(), Request{Attempt: ci.AttemptID(name), Tenant: "t", Workflow: "w", Step: name, Source: c.source}, quiet)
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q in it", name, err, c.want)
		}
	}
}

// archive packs the entries and returns the bytes and their sha256.
func archive(t *testing.T, entries ...*tar.Header) ([]byte, string) {
	t.Helper()
	var out bytes.Buffer
	z, err := zstd.NewWriter(&out)
	if err != nil {
		t.Fatal(err)
	}
	w := tar.NewWriter(z)
	for _, h := range entries {
		body := ""
		if h.Typeflag == tar.TypeReg {
			body = "text of " + h.Name
			h.Size = int64(len(body))
		}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, body); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(out.Bytes())
	return out.Bytes(), hex.EncodeToString(sum[:])
}

func TestArchive(t *testing.T) {
	t.Parallel()
	reg := func(name string) *tar.Header { return &tar.Header{Name: name, Typeflag: tar.TypeReg, Mode: 0o755} }
	good, sum := archive(t, reg("run.sh"), reg("d/e.txt"), &tar.Header{Name: "l", Typeflag: tar.TypeSymlink, Linkname: "d/e.txt"})
	open := func(data []byte) *Manager {
		return New(Config{Dir: t.TempDir(), Archive: func(context.Context, ci.TenantID, string) (io.ReadCloser, error) {
			return io.NopCloser(bytes.NewReader(data)), nil
		}})
	}
	req := Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Archive: sum}}
	ws, err := open(good).Prepare(t.Context(), req, quiet)
	if err != nil {
		t.Fatal(err)
	}
	if got := read(t, filepath.Join(ws.Dir, "l")); got != "text of d/e.txt" {
		t.Errorf("through the link: %q", got)
	}
	if info, err := os.Stat(filepath.Join(ws.Dir, "run.sh")); err != nil || info.Mode()&0o100 == 0 {
		t.Errorf("run.sh cannot be run: %v %v", info, err)
	}
	hostile := map[string][]*tar.Header{
		"climbs":   {reg("../x")},
		"link":     {{Name: "out", Typeflag: tar.TypeSymlink, Linkname: "/tmp"}, reg("out/x")},
		"device":   {{Name: "null", Typeflag: tar.TypeChar, Devmajor: 1, Devminor: 3}},
		"twice":    {reg("x"), reg("x")},
		"absolute": {reg("/etc/x/../../..")},
	}
	for name, entries := range hostile {
		data, sum := archive(t, entries...)
		req.Source.Archive = sum
		if _, err := open(data).Prepare(t.Context(), req, quiet); err == nil {
			t.Errorf("%s: unpacked", name)
		}
	}
	req.Source.Archive = strings.Repeat("0", 64)
	if _, err := open(good).Prepare(t.Context(), req, quiet); ci.KindOf(err) != ci.Invalid {
		t.Errorf("another sha256: %v", err)
	}
}

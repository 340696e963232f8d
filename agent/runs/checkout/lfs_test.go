package checkout

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

const pointerText = "version https://git-lfs.github.com/spec/v1\noid sha256:" +
	"4d7a214614ab2935c943f9e0ff69d22eadbb8f32b1258daaa5e2ca24d17e2393\nsize 12345\n"

// Large files come unless the step declines them, whatever the host's own configuration of Git LFS.
func TestLargeFiles(t *testing.T) {
	t.Parallel()
	needs.Program(t, "git-lfs")
	dir, server := t.TempDir(), filepath.Join(t.TempDir(), "server.git")
	gitIn(t, dir, "init", "-q", "-b", "main")
	gitIn(t, dir, "lfs", "install", "--local")
	gitIn(t, dir, "lfs", "track", "*.bin")
	write(t, filepath.Join(dir, "model.bin"), "large\n")
	sha := commit(t, dir)
	gitIn(t, dir, "init", "-q", "--bare", server)
	gitIn(t, dir, "push", "-q", "file://"+server, "main")

	m := New(Config{Dir: t.TempDir(), Paths: true, Env: []string{"GIT_CONFIG_NOSYSTEM=1", "HOME=" + t.TempDir()}})
	for name, c := range map[string]struct {
		checkout ci.Checkout
		limit    *Limit
		fetched  bool
	}{
		"default": {fetched: true},
		"true":    {checkout: ci.Checkout{LFS: true}, fetched: true},
		"false":   {checkout: ci.Checkout{NoLFS: true}},
		"sources": {limit: &Limit{Sources: ci.Filter{"model.bin"}}, fetched: true},
	} {
		ws, err := m.Prepare(t.Context(), Request{
			Attempt: ci.AttemptID(name), Tenant: "t", Workflow: "w", Step: name,
			Source: ci.Source{Repo: "file://" + server, SHA: sha}, Checkout: c.checkout, Limit: c.limit,
		}, quiet)
		if err != nil {
			t.Fatal(err)
		}
		got := read(t, filepath.Join(ws.Dir, "model.bin"))
		if (got == "large\n") != c.fetched {
			t.Errorf("%s: model.bin is %q", name, got)
		}
	}
}

func TestHostWithoutGitLFS(t *testing.T) {
	t.Parallel()
	broken := t.TempDir()
	err := os.WriteFile(filepath.Join(broken, "git-lfs"), []byte("#!/bin/sh\nexit 127\n"), 0o755)
	if err != nil {
		t.Fatal(err)
	}
	m := New(Config{Dir: t.TempDir(), Paths: true, Env: []string{"PATH=" + broken + ":" + os.Getenv("PATH")}})
	for name, c := range map[string]struct {
		pointer string
		limit   *Limit
		fails   bool
	}{
		"a large file":       {pointer: "model.bin", fails: true},
		"outside of sources": {pointer: "model.bin", limit: &Limit{Sources: ci.Filter{"code"}}},
		"a fixture":          {pointer: "pointer.txt"},
	} {
		repo := t.TempDir()
		gitIn(t, repo, "init", "-q", "-b", "main")
		write(t, filepath.Join(repo, ".gitattributes"), "*.bin filter=lfs -text\n")
		write(t, filepath.Join(repo, "code"), "code\n")
		write(t, filepath.Join(repo, c.pointer), pointerText)
		_, err := m.Prepare(t.Context(), Request{
			Attempt: ci.AttemptID(name), Tenant: "t", Workflow: "w", Step: name, Source: ci.Source{Repo: repo, SHA: commit(t, repo)}, Limit: c.limit,
		}, quiet)
		if (err != nil) != c.fails || (c.fails && !strings.Contains(err.Error(), "model.bin, and this host cannot run git-lfs")) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestUploadedPointersAreRefused(t *testing.T) {
	t.Parallel()
	tree := t.TempDir()
	write(t, filepath.Join(tree, ".gitattributes"), "*.bin filter=lfs -text\n")
	write(t, filepath.Join(tree, "model.bin"), pointerText)
	m := New(Config{Dir: t.TempDir()})
	err := m.refusePointers(t.Context(), Request{}, tree)
	if !errors.Is(err, ErrPointers) || !strings.Contains(err.Error(), "git lfs pull") {
		t.Errorf("by default: %v", err)
	}
	err = m.refusePointers(t.Context(), Request{Checkout: ci.Checkout{NoLFS: true}}, tree)
	if err != nil {
		t.Errorf("with lfs: false: %v", err)
	}
}

// The results of a step with the default may reach less trusted runs, which lack the host's logins.
func TestOtherLFSServerGetsTheHostsLoginOnlyOnRequest(t *testing.T) {
	t.Parallel()
	needs.Program(t, "git-lfs")
	var loggedIn atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "" {
			loggedIn.Store(true)
			w.WriteHeader(http.StatusNotFound)
			return
		}
		w.Header().Set("LFS-Authenticate", "Basic realm=lfs")
		w.WriteHeader(http.StatusUnauthorized)
	}))
	defer server.Close()
	repo, home := t.TempDir(), t.TempDir()
	write(t, filepath.Join(home, ".netrc"), "machine 127.0.0.1 login host password secret\n")
	gitIn(t, repo, "init", "-q", "-b", "main")
	write(t, filepath.Join(repo, ".gitattributes"), "*.bin filter=lfs -text\n")
	write(t, filepath.Join(repo, ".lfsconfig"), "[lfs]\nurl = "+server.URL+"/lfs\n")
	write(t, filepath.Join(repo, "model.bin"), pointerText)
	req := Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: repo, SHA: commit(t, repo)}}
	m := New(Config{Dir: t.TempDir(), Paths: true, Env: []string{"GIT_CONFIG_NOSYSTEM=1", "HOME=" + home}})

	_, err := m.Prepare(t.Context(), req, quiet)
	if err == nil || !strings.Contains(err.Error(), "lfs: true") || loggedIn.Load() {
		t.Errorf("by default, the server got a login: %t; %v", loggedIn.Load(), err)
	}
	req.Checkout.LFS = true
	_, err = m.Prepare(t.Context(), req, quiet)
	if !loggedIn.Load() {
		t.Errorf("with lfs: true, the server got no login: %v", err)
	}
}

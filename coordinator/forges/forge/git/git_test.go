package git_test

import (
	"context"
	"encoding/pem"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/git"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

const token = `s3cr3t $(x) 'quoted' "%s\n`

func open(t *testing.T, cfg forge.Config) forge.PlainGit {
	t.Helper()
	if cfg.CacheDir == "" {
		cfg.CacheDir = t.TempDir()
	}
	f, err := git.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return f
}

// bare creates root/repo.git, whose HEAD names a branch that will not exist.
func bare(t *testing.T) (root, repo string, work *forgetest.Clone) {
	root = t.TempDir()
	repo = filepath.Join(root, "repo.git")
	work = forgetest.NewClone(t, repo)
	work.Git("init", "--quiet", "--bare", "--initial-branch=master", repo)
	return root, repo, work
}

// private requires the token.
func private(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if user, password, _ := r.BasicAuth(); user != "git" || password != token {
			w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func serve(t *testing.T, handler http.Handler) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL
}

func TestConformanceLocal(t *testing.T) {
	t.Parallel()
	root, repo, _ := bare(t)
	forgetest.Conformance(t, open(t, forge.Config{AllowLocal: true}), repo, repo, filepath.Join(root, "missing"))
}

func TestConformanceHTTP(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	root, repo, _ := bare(t)
	url := serve(t, private(forgetest.GitHandler(t, root)))
	forgetest.Conformance(t, open(t, forge.Config{URL: url, Token: token}), url+"/repo.git", repo, url+"/missing.git")
}

// A server without protocol version 2 refuses to send a commit that is no head.
func TestOldServer(t *testing.T) {
	t.Parallel()
	root, _, work := bare(t)
	first := work.Commit("First", map[string]string{"a": "1"})
	work.Commit("Second", map[string]string{"a": "2"})
	work.Push("main")
	backend := forgetest.GitHandler(t, root)
	url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Del("Git-Protocol")
		backend.ServeHTTP(w, r)
	}))
	if content, err := open(t, forge.Config{}).ReadFile(t.Context(), url+"/repo.git", first, "a", 10); err != nil || string(content) != "1" {
		t.Errorf("ReadFile = %q, %v", content, err)
	}
}

func TestPrivateCA(t *testing.T) {
	t.Parallel()
	root, _, _ := bare(t)
	server := httptest.NewTLSServer(private(forgetest.GitHandler(t, root)))
	defer server.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	if _, err := open(t, forge.Config{Token: token, CACert: ca}).Refs(t.Context(), server.URL+"/repo.git"); err != nil {
		t.Errorf("with the CA: %v", err)
	}
	if _, err := open(t, forge.Config{Token: token}).Refs(t.Context(), server.URL+"/repo.git"); !errors.Is(err, forge.ErrUnavailable) {
		t.Errorf("without the CA: %v", err)
	}
}

func TestUsesOnlyConfiguredCredentials(t *testing.T) {
	root, _, work := bare(t)
	commit := work.Commit("First", map[string]string{"a": "private"})
	work.Push("main")
	repo := serve(t, private(forgetest.GitHandler(t, root))) + "/repo.git"

	// The host has a login that works, in each place where git would find one. The
	// cache is inside a repository, as a data directory in a project is.
	helper := filepath.Join(work.Dir, "helper")
	script := "#!/bin/sh\ncat <<'EOF'\nusername=git\npassword=" + token + "\nEOF\n"
	config := "[credential]\nhelper = " + helper + "\n"
	if err := errors.Join(os.WriteFile(helper, []byte(script), 0o700), os.WriteFile(filepath.Join(work.Dir, ".gitconfig"), []byte(config), 0o600)); err != nil {
		t.Fatal(err)
	}
	work.Git("config", "credential.helper", helper)
	work.Git("ls-remote", repo)
	t.Setenv("HOME", work.Dir)
	t.Setenv("GIT_CONFIG_PARAMETERS", "'credential.helper="+helper+"'")
	cache := filepath.Join(work.Dir, "cache")

	if _, err := open(t, forge.Config{CacheDir: cache, Token: token}).ReadFile(t.Context(), repo, commit, "a", 100); err != nil {
		t.Fatal(err)
	}
	for _, token := range []string{"", "wrong-token"} {
		f := open(t, forge.Config{CacheDir: cache, Token: token})
		if _, err := f.Refs(t.Context(), repo); !errors.Is(err, forge.ErrDenied) || strings.Contains(err.Error(), "wrong-token") {
			t.Errorf("Refs with token %q: %v", token, err)
		}
		if _, err := f.ReadFile(t.Context(), repo, commit, "a", 100); !errors.Is(err, forge.ErrDenied) {
			t.Errorf("ReadFile of a cached commit with token %q: %v", token, err)
		}
	}
}

func TestRedirectDoesNotGetToken(t *testing.T) {
	t.Parallel()
	root, _, _ := bare(t)
	other := serve(t, private(forgetest.GitHandler(t, root)))
	url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Redirect(w, r, other+r.URL.RequestURI(), http.StatusFound)
	}))
	if _, err := open(t, forge.Config{Token: token}).Refs(t.Context(), url+"/repo.git"); !errors.Is(err, forge.ErrDenied) {
		t.Errorf("Refs = %v, want a denial", err)
	}
}

func TestRefusesAddresses(t *testing.T) {
	t.Parallel()
	_, repo, _ := bare(t)
	url := serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("git requested %s", r.URL) }))
	host := strings.TrimPrefix(url, "http://")
	for _, c := range []struct {
		scope, repo string
		want        error
	}{
		{"", repo, forge.ErrDenied},
		{"", "file://" + repo, forge.ErrDenied},
		{"", "ssh://git@" + host + "/repo.git", forge.ErrDenied},
		{url + "/team", url + "/team-b/repo.git", forge.ErrDenied},
		{"https://" + host, url + "/repo.git", forge.ErrDenied},
		{url + "/team", url + "/team/%2e%2e/repo.git", forge.ErrInvalid},
		{"", "http://user:hunter2@" + host + "/repo.git", forge.ErrInvalid},
		{"", "relative/repo.git", forge.ErrInvalid},
		{"", "--upload-pack=false", forge.ErrInvalid},
		{"", "ext::false", forge.ErrInvalid},
		{"", "ssh://-oProxyCommand=false/repo", forge.ErrInvalid},
		{"", "-oProxyCommand=false:repo", forge.ErrInvalid},
		{"", "", forge.ErrInvalid},
	} {
		f := open(t, forge.Config{URL: c.scope, Token: token})
		_, listErr := f.Refs(t.Context(), c.repo)
		_, readErr := f.ListFiles(t.Context(), c.repo, strings.Repeat("a", 40), "")
		_, credentialsErr := f.CloneCredentials(t.Context(), c.repo)
		for _, err := range []error{listErr, readErr, credentialsErr} {
			if !errors.Is(err, c.want) || strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%q below %q: got %v, want %v", c.repo, c.scope, err, c.want)
			}
		}
	}
}

func TestServerFailures(t *testing.T) {
	t.Parallel()
	for code, want := range map[int]error{403: forge.ErrDenied, 404: forge.ErrNotFound, 429: forge.ErrRateLimited, 502: forge.ErrUnavailable} {
		url := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(code) }))
		if _, err := open(t, forge.Config{}).Refs(t.Context(), url+"/repo.git"); !errors.Is(err, want) {
			t.Errorf("HTTP %d: got %v, want %v", code, err, want)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	url := serve(t, http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done() // git's child must exit too, or the server cannot close
	}))
	if _, err := open(t, forge.Config{}).Refs(ctx, url+"/repo.git"); !errors.Is(err, context.Canceled) {
		t.Errorf("canceled call: %v", err)
	}
}

func TestCacheRecoversAndExpires(t *testing.T) {
	t.Parallel()
	_, repo, work := bare(t)
	cfg := forge.Config{AllowLocal: true, CacheDir: t.TempDir()}
	read := func(content string) {
		commit := work.Commit("Change", map[string]string{"a": content})
		work.Push("main")
		var readers sync.WaitGroup
		for range 3 {
			f := open(t, cfg)
			readers.Go(func() {
				if got, err := f.ReadFile(t.Context(), repo, commit, "a", 10); err != nil || string(got) != content {
					t.Errorf("ReadFile = %q, %v; want %q", got, err, content)
				}
			})
		}
		readers.Wait()
	}
	read("1")
	caches, _ := filepath.Glob(filepath.Join(cfg.CacheDir, "*.git"))
	if len(caches) != 1 {
		t.Fatalf("cache directory holds %q", caches)
	}
	if err := os.WriteFile(filepath.Join(caches[0], "shallow.lock"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	read("2")
	old := time.Now().AddDate(0, -2, 0)
	if err := errors.Join(os.Chtimes(caches[0], old, old), os.Chtimes(filepath.Join(cfg.CacheDir, "swept"), old, old)); err != nil {
		t.Fatal(err)
	}
	open(t, cfg)
	if _, err := os.Stat(caches[0]); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("unused cache was not removed: %v", err)
	}
	read("3")
}

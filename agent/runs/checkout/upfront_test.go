package checkout

import (
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestLoginOfAPublicRepository(t *testing.T) {
	t.Parallel()
	root, sha := privateRepositories(t)
	backend := &cgi.Handler{
		Path: filepath.Join(gitIn(t, root, "--exec-path"), "git-http-backend"),
		Env:  []string{"GIT_PROJECT_ROOT=" + root, "GIT_HTTP_EXPORT_ALL=1"},
	}
	var leaked atomic.Bool
	other := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		leaked.CompareAndSwap(false, r.Header.Get("Authorization") != "")
		backend.ServeHTTP(w, r)
	}))
	t.Cleanup(other.Close)

	for name, serve := range map[string]http.HandlerFunc{
		"anonymous clients are limited": func(w http.ResponseWriter, r *http.Request) {
			_, password, _ := r.BasicAuth()
			if password != appPassword || len(r.Header.Values("Authorization")) != 1 {
				http.Error(w, "limited", http.StatusTooManyRequests)
				return
			}
			backend.ServeHTTP(w, r)
		},
		"the login has expired": func(w http.ResponseWriter, r *http.Request) {
			if r.Header.Get("Authorization") != "" {
				w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			backend.ServeHTTP(w, r)
		},
		"it has moved to another host": func(w http.ResponseWriter, r *http.Request) {
			http.Redirect(w, r, strings.Replace(other.URL, "127.0.0.1", "localhost", 1)+r.RequestURI, http.StatusMovedPermanently)
		},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(serve)
			defer server.Close()
			creds := []ci.GitCredential{
				{URL: server.URL, Username: "other", Password: libPassword},
				{URL: server.URL + "/acme", Username: "app", Password: appPassword},
			}
			req := request(server.URL+"/acme/app.git", sha, Access{Restricted: true, Credentials: creds})
			_, err := New(Config{Dir: t.TempDir()}).Prepare(t.Context(), req, func(string) {})
			if err != nil || leaked.Load() {
				t.Errorf("error %v; the other host has the login: %t", err, leaked.Load())
			}
		})
	}
}

func TestHostRefusesImplicitBareRepositories(t *testing.T) {
	t.Parallel()
	origin, _, sha := repository(t)
	home := t.TempDir()
	write(t, filepath.Join(home, ".gitconfig"), "[safe]\n\tbareRepository = explicit\n[init]\n\tdefaultRefFormat = reftable\n")
	m := New(Config{Dir: t.TempDir(), Paths: true, Env: []string{"HOME=" + home}})
	ws, err := m.Prepare(t.Context(), request(origin, sha, Access{}), func(string) {})
	if err != nil {
		t.Fatal(err)
	}
	_, err = os.Stat(filepath.Join(ws.Dir, ".git", "reftable"))
	if err == nil || gitIn(t, ws.Dir, "rev-parse", "HEAD") != sha {
		t.Error("the workspace has reftable, or another commit")
	}
}

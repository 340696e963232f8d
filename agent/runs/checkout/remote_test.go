package checkout

import (
	"crypto/rand"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// server serves a repository over HTTP. While cut is above 0, no answer is longer;
// below 0 there is none.
type server struct {
	url string
	cut atomic.Int64
}

func serve(t *testing.T, repo string) *server {
	t.Helper()
	programs, err := exec.Command("git", "--exec-path").Output()
	if err != nil {
		t.Fatal(err)
	}
	backend := &cgi.Handler{
		Path: filepath.Join(strings.TrimSpace(string(programs)), "git-http-backend"),
		Env:  []string{"GIT_PROJECT_ROOT=" + repo, "GIT_HTTP_EXPORT_ALL=1", "GIT_CONFIG_COUNT=1", "GIT_CONFIG_KEY_0=uploadpack.allowAnySHA1InWant", "GIT_CONFIG_VALUE_0=true"},
	}
	s := &server{}
	h := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch most := s.cut.Load(); {
		case most < 0:
			<-r.Context().Done()
			return
		case most > 0:
			w = &cutter{w, most}
		}
		backend.ServeHTTP(w, r)
	}))
	t.Cleanup(h.Close)
	s.url = h.URL + "/.git"
	return s
}

// cutter is a line that breaks.
type cutter struct {
	http.ResponseWriter
	left int64
}

func (c *cutter) Write(p []byte) (int, error) {
	if c.left -= int64(len(p)); c.left < 0 {
		_ = http.NewResponseController(c.ResponseWriter).Flush()
		panic(http.ErrAbortHandler)
	}
	return c.ResponseWriter.Write(p)
}

// An interrupted fetch does not leave a partial commit.
func TestBrokenFetch(t *testing.T) {
	t.Parallel()
	repo, _, _ := repository(t)
	noise := make([]byte, 1<<20)
	_, _ = rand.Read(noise)
	write(t, filepath.Join(repo, "z", "large"), string(noise))
	sha := commit(t, repo)
	origin := serve(t, repo)
	m := New(Config{Dir: t.TempDir()})
	req := Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: origin.url, SHA: sha}}
	origin.cut.Store(300 << 10)
	if _, err := m.Prepare(t.Context(), req, quiet); err == nil {
		t.Fatal("the line is cut, and all is there")
	}
	origin.cut.Store(0)
	ws, err := m.Prepare(t.Context(), req, quiet)
	if err != nil {
		t.Fatal(err)
	}
	if read(t, filepath.Join(ws.Dir, "z", "large")) != string(noise) {
		t.Error("the file differs")
	}
}

// Steps in containers do not see their host: nor does what they check out.
func TestFoldersOfTheHost(t *testing.T) {
	t.Parallel()
	secret, _, known := repository(t)
	public, _, _ := repository(t)
	gitIn(t, public, "-c", "protocol.file.allow=always", "submodule", "--quiet", "add", secret, "stolen")
	sha := commit(t, public)
	web := serve(t, public).url
	for name, req := range map[string]Request{
		"path":      {Source: ci.Source{Repo: secret, SHA: known}},
		"url":       {Source: ci.Source{Repo: "file://" + secret, SHA: known}},
		"submodule": {Source: ci.Source{Repo: web, SHA: sha}, Checkout: ci.Checkout{Submodules: true}},
	} {
		req.Attempt, req.Tenant, req.Workflow, req.Step = ci.AttemptID(name), "t", "w", name
		ws, err := New(Config{Dir: t.TempDir()}).Prepare(t.Context(), req, quiet)
		if ci.KindOf(err) != ci.Forbidden {
			t.Errorf("%s: %v", name, err)
		}
		if _, err := os.Stat(filepath.Join(ws.Dir, "stolen", "a.txt")); err == nil {
			t.Errorf("%s: the step has it", name)
		}
		if _, err := New(Config{Dir: t.TempDir(), Paths: true}).Prepare(t.Context(), req, quiet); err != nil {
			t.Errorf("%s, where steps are processes: %v", name, err)
		}
	}
	// A shallow clone is created from the mirror, which is also a local directory.
	req := Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: web, SHA: sha}, Checkout: ci.Checkout{Depth: 1}}
	if _, err := New(Config{Dir: t.TempDir()}).Prepare(t.Context(), req, quiet); err != nil {
		t.Error(err)
	}
}

// A server that accepts the connection and never responds does not block steps indefinitely.
func TestSilentServer(t *testing.T) {
	t.Parallel()
	repo, sha, _ := repository(t)
	origin := serve(t, repo)
	origin.cut.Store(-1)
	m := New(Config{Dir: t.TempDir()})
	m.timeout = 100 * time.Millisecond
	req := Request{Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Source: ci.Source{Repo: origin.url, SHA: sha}}
	if _, err := m.Prepare(t.Context(), req, quiet); err == nil || !strings.Contains(err.Error(), "did not finish within") {
		t.Errorf("got %v", err)
	}
}

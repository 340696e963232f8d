package checkout

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	appPassword = "canary app/$'pass"
	libPassword = "canary-lib-password"
	largeFile   = "large\n"
)

// private serves acme/app.git, which has the submodule ../lib.git and a file in Git LFS.
type private struct {
	root, url, sha string
}

// privateRepositories creates the repositories below root.
func privateRepositories(t *testing.T) (root, sha string) {
	t.Helper()
	root = t.TempDir()
	lib, _, libSHA := repository(t)
	app, _, _ := repository(t)
	write(t, filepath.Join(app, ".gitmodules"), "[submodule \"lib\"]\n\tpath = lib\n\turl = ../lib.git\n")
	write(t, filepath.Join(app, "model.bin"), fmt.Sprintf("version https://git-lfs.github.com/spec/v1\noid sha256:%x\nsize %d\n", sha256.Sum256([]byte(largeFile)), len(largeFile)))
	write(t, filepath.Join(app, ".gitattributes"), "*.bin filter=lfs -text\n")
	gitIn(t, app, "add", ".")
	gitIn(t, app, "update-index", "--add", "--cacheinfo", "160000,"+libSHA+",lib")
	gitIn(t, app, "commit", "-q", "-m", "submodule")
	gitIn(t, root, "clone", "-q", "--bare", app, "acme/app.git")
	gitIn(t, root, "clone", "-q", "--bare", lib, "acme/lib.git")
	return root, gitIn(t, app, "rev-parse", "HEAD")
}

// servePrivate accepts each repository's own password, and the user admin for both.
func servePrivate(t *testing.T) *private {
	t.Helper()
	p := &private{}
	p.root, p.sha = privateRepositories(t)
	backend := &cgi.Handler{
		Path: filepath.Join(gitIn(t, p.root, "--exec-path"), "git-http-backend"),
		Env:  []string{"GIT_PROJECT_ROOT=" + p.root, "GIT_HTTP_EXPORT_ALL=1"},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		want := libPassword
		if strings.HasPrefix(r.URL.Path, "/acme/app") {
			want = appPassword
		}
		switch user, password, ok := r.BasicAuth(); {
		case !ok:
			w.Header().Set("WWW-Authenticate", `Basic realm="git"`)
			w.WriteHeader(http.StatusUnauthorized)
		case password != want && (user != "admin" || password != appPassword):
			http.Error(w, "wrong password "+password, http.StatusForbidden)
		case strings.HasSuffix(r.URL.Path, "/objects/batch"):
			w.Header().Set("Content-Type", "application/vnd.git-lfs+json")
			_ = json.NewEncoder(w).Encode(map[string]any{"objects": []any{map[string]any{
				"oid": fmt.Sprintf("%x", sha256.Sum256([]byte(largeFile))), "size": len(largeFile),
				"actions": map[string]any{"download": map[string]string{"href": "http://" + r.Host + "/acme/app.git/info/lfs/large"}},
			}}})
		case strings.HasSuffix(r.URL.Path, "/lfs/large"):
			fmt.Fprint(w, largeFile)
		default:
			backend.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	p.url = server.URL
	return p
}

func request(repo, sha string, access Access) Request {
	return Request{
		Attempt: "a", Tenant: "t", Workflow: "w", Step: "s", Access: &access,
		Source: ci.Source{Repo: repo, SHA: sha}, Checkout: ci.Checkout{Submodules: true, NoLFS: true},
	}
}

// absent fails if a name or a file below dir contains the text.
func absent(t *testing.T, dir, text string) {
	t.Helper()
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if data, _ := os.ReadFile(path); strings.Contains(path+string(data), text) {
			t.Errorf("%s contains %q", path, text)
		}
		return nil
	})
}

func TestPasswordsReachSubmodulesAndLFS(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	needs.Program(t, "git-lfs")
	p := servePrivate(t)
	creds := []ci.GitCredential{
		{URL: p.url + "/acme/app", Username: "app", Password: appPassword},
		{URL: p.url + "/acme/li", Username: "other", Password: "not a path segment"},
		{URL: p.url + "/acme", Username: "lib", Password: libPassword},
	}
	inURL := strings.Replace(p.url, "://", "://admin:canary%20app%2F$'pass@", 1)
	for name, req := range map[string]Request{
		"restricted":      request(p.url+"/acme/app.git", p.sha, Access{Restricted: true, Credentials: creds}),
		"host access":     request(p.url+"/acme/app.git", p.sha, Access{Credentials: creds}),
		"password in URL": request(inURL+"/acme/app.git", p.sha, Access{}),
	} {
		// The host's helper would store whatever git uses.
		dir := t.TempDir()
		write(t, filepath.Join(dir, ".gitconfig"), "[credential]\n\thelper = store\n")
		req.Checkout = ci.Checkout{Submodules: true}
		ws, err := New(Config{Dir: dir, Env: []string{"HOME=" + dir}}).Prepare(t.Context(), req, func(line string) {
			if strings.Contains(line, "canary") {
				t.Errorf("%s: the log has %q", name, line)
			}
		})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if read(t, filepath.Join(ws.Dir, "lib", "a.txt")) != "two\n" || read(t, filepath.Join(ws.Dir, "model.bin")) != largeFile {
			t.Errorf("%s: the submodule or the large file is missing", name)
		}
		absent(t, dir, "canary")
	}
}

func TestErrorsDoNotEchoPasswords(t *testing.T) {
	t.Parallel()
	p := servePrivate(t)
	req := request(p.url+"/acme/app.git", p.sha, Access{Credentials: []ci.GitCredential{{URL: p.url, Username: "u", Password: "canary-wrong"}}})
	_, err := New(Config{Dir: t.TempDir()}).Prepare(t.Context(), req, quiet)
	if err == nil || !strings.Contains(err.Error(), "wrong password ***") {
		t.Errorf("got %v", err)
	}
}

// Each login works for an assignment with host access, which also fills the tenant's mirror.
func TestRestrictedCheckoutHasNoLoginOfTheHost(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	p := servePrivate(t)
	withLogin := strings.Replace(p.url, "://", "://u:"+libPassword+"@", 1)
	sha := gitIn(t, filepath.Join(p.root, "acme", "lib.git"), "rev-parse", "HEAD")
	for name, c := range map[string]struct{ file, content, variable, repo string }{
		"helper":  {file: ".gitconfig", content: "[credential]\n\thelper = \"!echo username=u; echo password=" + libPassword + "; :\"\n"},
		"netrc":   {file: ".netrc", content: "machine 127.0.0.1 login u password " + libPassword + "\n"},
		"rewrite": {file: ".config/git/config", content: fmt.Sprintf("[url %q]\n\tinsteadOf = %s\n", withLogin, p.url)},
		"askpass": {file: "ask", content: "#!/bin/sh\necho " + libPassword + "\n", variable: "GIT_ASKPASS"},
		"path":    {file: "unused", repo: filepath.Join(p.root, "acme", "lib.git")},
		"file":    {file: "unused", repo: "file://" + filepath.Join(p.root, "acme", "lib.git")},
	} {
		home := t.TempDir()
		write(t, filepath.Join(home, c.file), c.content)
		env := []string{"HOME=" + home, "XDG_CONFIG_HOME="}
		if c.variable != "" {
			env = append(env, c.variable+"="+filepath.Join(home, c.file))
			if err := os.Chmod(filepath.Join(home, c.file), 0o700); err != nil {
				t.Fatal(err)
			}
		}
		if c.repo == "" {
			c.repo = p.url + "/acme/lib.git"
		}
		m := New(Config{Dir: t.TempDir(), Env: env, Paths: true})
		if _, err := m.Prepare(t.Context(), request(c.repo, sha, Access{}), quiet); err != nil {
			t.Errorf("%s, with host access: %v", name, err)
		}
		if _, err := m.Prepare(t.Context(), request(c.repo, sha, Access{Restricted: true}), quiet); err == nil || !strings.Contains(err.Error(), "host") {
			t.Errorf("%s, restricted: %v", name, err)
		}
	}
}

// A repository names local paths in .gitmodules and in .lfsconfig.
func TestRestrictedCheckoutFollowsNoLocalPath(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	needs.Program(t, "git-lfs")
	other, _, _ := repository(t)
	gitIn(t, other, "lfs", "install", "--local")
	gitIn(t, other, "lfs", "track", "*.bin")
	write(t, filepath.Join(other, "model.bin"), largeFile)
	commit(t, other)

	public, _, _ := repository(t)
	gitIn(t, public, "-c", "protocol.file.allow=always", "submodule", "--quiet", "add", other, "other")
	write(t, filepath.Join(public, "model.bin"), gitIn(t, other, "show", "HEAD:model.bin")+"\n")
	write(t, filepath.Join(public, ".gitattributes"), "*.bin filter=lfs -text\n")
	write(t, filepath.Join(public, ".lfsconfig"), "[lfs]\n\turl = file://"+other+"\n")
	sha, url := commit(t, public), serve(t, public).url
	for _, checkout := range []ci.Checkout{{Submodules: true, NoLFS: true}, {LFS: true}, {}} {
		for _, restricted := range []bool{false, true} {
			req := request(url, sha, Access{Restricted: restricted})
			req.Checkout = checkout
			// Less trusted runs may get the results of a step with the default checkout, so that one has no access of the host.
			refused := restricted || checkout == ci.Checkout{}
			_, err := New(Config{Dir: t.TempDir(), Paths: true}).Prepare(t.Context(), req, quiet)
			if (err != nil) != refused {
				t.Errorf("%+v, restricted %t: %v", checkout, restricted, err)
			}
		}
	}
}

// A mirror hands out its commits while the server is unavailable.
func TestMirrorIsNotSharedWithoutTheCredential(t *testing.T) {
	t.Parallel()
	p := servePrivate(t)
	m := New(Config{Dir: t.TempDir(), Env: []string{"HOME=" + t.TempDir()}})
	req := request(p.url+"/acme/app.git", p.sha, Access{Credentials: []ci.GitCredential{{URL: p.url, Username: "admin", Password: appPassword}}})
	req.Checkout = ci.Checkout{NoLFS: true}
	if _, err := m.Prepare(t.Context(), req, quiet); err != nil {
		t.Fatal(err)
	}
	req.Access = nil
	if _, err := m.Prepare(t.Context(), req, quiet); err == nil {
		t.Error("a run without the credential has the commit")
	}
}

func TestRepositoryIsNoOption(t *testing.T) {
	t.Parallel()
	req := request("--upload-pack=false", strings.Repeat("a", 40), Access{})
	if _, err := New(Config{Dir: t.TempDir()}).Prepare(t.Context(), req, quiet); ci.KindOf(err) != ci.Invalid {
		t.Errorf("got %v", err)
	}
}

func TestMirrorDoesNotOverrideADenial(t *testing.T) {
	t.Parallel()
	dir, _, sha := repository(t)
	backend := &cgi.Handler{
		Path: filepath.Join(gitIn(t, dir, "--exec-path"), "git-http-backend"),
		Env:  []string{"GIT_PROJECT_ROOT=" + dir, "GIT_HTTP_EXPORT_ALL=1"},
	}
	for name, c := range map[string]struct {
		status, depth int
		served        bool
	}{
		"revoked login":        {status: http.StatusUnauthorized},
		"revoked with a depth": {status: http.StatusUnauthorized, depth: 1},
		"forbidden":            {status: http.StatusForbidden},
		"hidden repository":    {status: http.StatusNotFound},
		"outage":               {status: http.StatusBadGateway, served: true},
		"limit with a depth":   {status: http.StatusTooManyRequests, depth: 1, served: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var failing atomic.Bool
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if failing.Load() {
					w.WriteHeader(c.status)
					return
				}
				backend.ServeHTTP(w, r)
			}))
			defer server.Close()
			m := New(Config{Dir: t.TempDir()})
			login := ci.GitCredential{URL: server.URL, Username: "u", Password: appPassword}
			req := request(server.URL+"/.git", sha, Access{Restricted: true, Credentials: []ci.GitCredential{login}})
			req.Checkout = ci.Checkout{Depth: c.depth}
			_, err := m.Prepare(t.Context(), req, quiet)
			if err != nil {
				t.Fatal(err)
			}
			failing.Store(true)
			req.Run = "later"
			for _, attempt := range []ci.AttemptID{"first", "retry"} {
				req.Attempt = attempt
				_, err = m.Prepare(t.Context(), req, quiet)
				if (err == nil) != c.served {
					t.Errorf("%s: got %v", attempt, err)
				}
			}
		})
	}
}

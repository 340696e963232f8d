//go:build e2e

package e2e

import (
	"io"
	"log"
	"net/http"
	"net/http/cgi"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// behindPassword serves a handler to callers that present one of the passwords, and returns
// its address.
func behindPassword(t testing.TB, h http.Handler, passwords ...string) string {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, presented, _ := r.BasicAuth()
		for _, password := range passwords {
			if presented == password {
				h.ServeHTTP(w, r)
				return
			}
		}
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		http.Error(w, `{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}`, http.StatusUnauthorized)
	}))
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

// runAs submits a workflow for a tenant and returns its only step, s, once the run is final.
func (f *fleet) runAs(tenant, yaml string, flags ...string) (step *stepJSON, output string) {
	f.t.Helper()
	r := f.submit("timeout: 3m\n"+yaml, append(flags, "--tenant", tenant)...)
	f.do("runs", "watch", r.ID, "--tenant", tenant, "--timeout", "3m")
	f.must("runs", "show", r.ID, "--tenant", tenant, "-o", "json").decode(f.t, r)
	return r.step(f.t, "s"), f.do("logs", r.ID+"/s", "--tenant", tenant).stdout
}

// TestE2EPrivateRepository: the host's login works for a tenant with host access only; a
// restricted tenant needs its own credential, or a password in the URL.
func TestE2EPrivateRepository(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	code := f.newRepo(map[string]string{"file.txt": "private text\n"})
	stored, inURL := newCanary(), newCanary()
	address := behindPassword(t, &cgi.Handler{
		Path: filepath.Join(code.git("--exec-path"), "git-http-backend"),
		Env:  []string{"GIT_PROJECT_ROOT=" + code.dir, "GIT_HTTP_EXPORT_ALL=1"},
	}, "of-the-host", stored, inURL)
	if err := os.WriteFile(f.path(".netrc"), []byte("machine 127.0.0.1 login host password of-the-host\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	url := "http://" + address + "/.git"
	f.offerImages(busybox)
	f.must("tenant", "create", "trusted", "--grant", "host_access")
	f.must("tenant", "create", "shop", "--restricted")
	check := func(what, tenant, repo string, passes bool) {
		t.Helper()
		s, output := f.runAs(tenant, `steps: [{ id: s, image: `+busybox+`, retry: [], run: 'cat file.txt .git/config; env' }]`,
			"--repo", repo, "--sha", code.git("rev-parse", "HEAD"))
		if strings.Contains(output, "private text") != passes || strings.Contains(output, "SLIPWAY_REPO="+url) != passes || passes == (s.Reason == "checkout") {
			t.Errorf("%s: %+v\n%s", what, s, output)
		}
		if strings.Contains(output, "canary") || strings.Contains(output, "***") {
			t.Errorf("%s: the step has seen a password:\n%s", what, output)
		}
	}
	check("the host's login", "trusted", url, true)
	check("the host's login, restricted", "shop", url, false)
	check("a local path, restricted", "shop", code.dir, false)
	check("a password in the URL", "shop", "http://user:"+inURL+"@"+address+"/.git", true)
	check("the mirror of that run", "shop", url, false)
	f.feed(stored, "credential", "set", "git", "own", "--for", "http://"+address, "--tenant", "shop")
	check("the tenant's credential", "shop", url, true)
	f.nowhere(stored, inURL)
}

// TestE2EPrivateRegistry: one tenant pushes and runs a private image. A restricted tenant can
// run the cached copy only with a login of its own.
//
//test:suite e2e core core-user
func TestE2EPrivateRegistry(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	password := newCanary()
	address := behindPassword(t, registry.New(registry.Logger(log.New(io.Discard, "", 0))), password)
	private, unpushed := address+"/team/app:v1", address+"/team/unpushed:v1"
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", private, unpushed).Run() })
	f.must("tenant", "create", "team", "--grant", "host_access")
	f.must("tenant", "create", "shop", "--restricted")
	login := func(tenant string) {
		f.feed(password, "credential", "set", "registry", "reg", "--for", address, "--username", "ci", "--tenant", tenant)
	}
	login("team")
	s, output := f.runAs("team", `
steps:
  - id: s
    executor: process
    docker: host
    registry_auth: [reg]
    run: |
      cat "$DOCKER_CONFIG/config.json"; echo
      printf 'FROM `+busybox+`\nLABEL run=%s\n' "$SLIPWAY_RUN_ID" | docker build -q -t `+private+` -t `+unpushed+` -
      docker push -q `+private+`
`)
	if s.State != "passed" || !strings.Contains(output, `"auth":"***"`) {
		t.Fatalf("push: %+v\n%s", s, output)
	}
	check := func(what, tenant, keys, reason string) {
		t.Helper()
		if s, output := f.runAs(tenant, "steps: [{ id: s, retry: [], run: 'true', "+keys+" }]"); s.Reason != reason || (s.State == "passed") != (reason == "") {
			t.Errorf("%s: %+v\n%s", what, s, output)
		}
	}
	check("pull with a login", "team", "image: "+private+", pull: always, registry_auth: [reg]", "")
	check("another tenant's cached image", "shop", "image: "+private, "image_pull")
	check("another tenant's local build", "shop", "image: "+unpushed+", pull: never", "image_pull")
	operators := ""
	if f.hidesLocalImages() {
		operators = "image_pull"
	}
	check("the operator's image", "shop", "image: "+busybox+", pull: never", operators)
	login("shop")
	check("its own login", "shop", "image: "+private+", registry_auth: [reg]", "")
	f.nowhere(password, "ci:"+password)
}

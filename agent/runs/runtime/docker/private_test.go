package docker_test

import (
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// lockableRegistry starts a registry that requires the password "right" once it is locked.
func lockableRegistry(t *testing.T) (host string, locked *atomic.Bool) {
	t.Helper()
	locked = new(atomic.Bool)
	store := registry.New(registry.Logger(quiet))
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); locked.Load() && password != "right" {
			w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
			http.Error(w, `{"errors":[{"code":"UNAUTHORIZED","message":"authentication required"}]}`, http.StatusUnauthorized)
			return
		}
		store.ServeHTTP(w, r)
	}))
	t.Cleanup(srv.Close)
	return strings.TrimPrefix(srv.URL, "http://"), locked
}

func TestRestrictedStepsAndCachedImages(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	id := derive(t, "LABEL private=1")
	host, locked := lockableRegistry(t)
	private, built, preloaded := host+"/a/app:v1", "slipway-test/built:"+random(), "slipway-test/preloaded:"+random()
	for _, name := range []string{private, built, preloaded} {
		cli(t, "tag", id, name)
		t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", name).Run() })
	}
	cli(t, "push", private)
	locked.Store(true)

	r := open(t, newConfig())
	if err := r.Named(t.Context(), map[string]string{built: "", preloaded: id}); err != nil {
		t.Fatal(err)
	}
	// Before API 1.53, the containerd store does not show that an image is local.
	ofPreloaded := ""
	containerdStore := strings.Contains(cli(t, "info", "--format", "{{.DriverStatus}}"), "io.containerd.snapshotter")
	if containerdStore && cli(t, "version", "--format", "{{.Server.APIVersion}}") < "1.53" {
		ofPreloaded = "without host access"
	}
	for _, c := range []struct {
		tenant   ci.TenantID
		image    string
		password string
		pull     ci.PullPolicy
		refusal  string
	}{
		{"a", private, "right", ci.PullNever, "without host access"}, // it has not proven its access yet
		{"a", private, "right", "", ""},
		{"a", private, "right", ci.PullNever, ""},
		{"a", private, "", "", "asked without a login"},
		{"b", private, "", "", "asked without a login"},
		{"b", private, "wrong", "", "refused the tenant's login"},
		{"b", private, "", ci.PullNever, "without host access"},
		{"b", id, "", ci.PullNever, "without host access"},
		{"b", id[7:19], "", ci.PullNever, "without host access"},
		{"b", built, "", ci.PullNever, "without host access"},
		{"b", preloaded, "", ci.PullNever, ofPreloaded},
	} {
		s := runtime.Spec{
			Attempt: ci.AttemptID("test-" + random()), Tenant: c.tenant, Restricted: true,
			Image: c.image, Pull: c.pull, Command: []string{"true"}, Dir: t.TempDir(),
		}
		if c.password != "" {
			s.Registries = []ci.RegistryLogin{{Registry: host, Username: "robot", Password: c.password}}
		}
		h, err := r.Prepare(t.Context(), s)
		if err == nil {
			err = r.Remove(t.Context(), h)
		}
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: %v", c, err)
		}
	}
	cli(t, "rmi", preloaded)
	if _, _, _, err := r.ResolveImage(t.Context(), runtime.Spec{Tenant: "b", Restricted: true, Image: id}); err == nil {
		t.Error("a restricted tenant may deploy another tenant's private image by its ID")
	}
}

// The engine answers a pull by digest from its cache, so that pull's success grants nothing.
func TestDigestOfCachedPrivateImage(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	id := derive(t, "LABEL private=1")
	host, locked := lockableRegistry(t)
	repository := host + "/a/app"
	tagged := repository + ":v1"
	cli(t, "tag", id, tagged)
	digest := "@" + regexp.MustCompile(`sha256:[0-9a-f]{64}`).FindString(cli(t, "push", tagged))
	cli(t, "rmi", "-f", id)
	locked.Store(true)

	r := open(t, newConfig())
	prepare := func(s runtime.Spec) error {
		s.Attempt = ci.AttemptID("test-" + random())
		s.Command = []string{"true"}
		s.Dir = t.TempDir()
		h, err := r.Prepare(t.Context(), s)
		if err != nil {
			return err
		}
		return r.Remove(t.Context(), h)
	}
	pinned := repository + digest
	right := []ci.RegistryLogin{{Registry: host, Username: "robot", Password: "right"}}
	wrong := []ci.RegistryLogin{{Registry: host, Username: "robot", Password: "wrong"}}
	for _, c := range []struct {
		name    string
		spec    runtime.Spec
		allowed bool
	}{
		{"the first pull", runtime.Spec{Tenant: "a", Image: pinned, Registries: right}, true},
		{"no login", runtime.Spec{Tenant: "b", Image: pinned}, false},
		{"a wrong login", runtime.Spec{Tenant: "b", Image: pinned, Registries: wrong}, false},
		{"a tag and a digest", runtime.Spec{Tenant: "b", Image: tagged + digest}, false},
		{"another repository", runtime.Spec{Tenant: "b", Image: host + "/b/app" + digest, Registries: right}, false},
		{"another tenant with a login", runtime.Spec{Tenant: "c", Image: pinned, Registries: right}, true},
		{"that tenant without a pull", runtime.Spec{Tenant: "c", Image: pinned, Registries: right, Pull: ci.PullNever}, true},
	} {
		c.spec.Restricted = true
		err := prepare(c.spec)
		if (err == nil) != c.allowed {
			t.Errorf("%s: got %v, want allowed = %t", c.name, err, c.allowed)
		}
	}
	_ = prepare(runtime.Spec{Tenant: "d", Image: pinned, Pull: ci.PullAlways}) // the result depends on the image store
	err := prepare(runtime.Spec{Tenant: "b", Image: pinned, Restricted: true})
	if err == nil {
		t.Error("a pull by a tenant with host access has made the image public")
	}
}

// The engine sees secret variables only if the container has no init, and a step with
// OwnNetwork takes no sandbox.
func TestSecretVariables(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	file := filepath.Join(t.TempDir(), "env")
	if err := stepinit.WriteEnv(file, []string{"TOKEN=canary"}); err != nil {
		t.Fatal(err)
	}
	for _, withInit := range []bool{true, false} {
		cfg := pooled(1)
		if !withInit {
			cfg.Init = ""
		}
		r := open(t, cfg)
		if withInit {
			warm(t, r, 1)
		}
		h, err := r.Prepare(t.Context(), runtime.Spec{
			Attempt: ci.AttemptID("test-" + random()), Image: runtimetest.Image, Dir: t.TempDir(), OwnNetwork: true,
			Env: []string{"TOKEN=plain"}, EnvFile: file, Script: `[ "$TOKEN" = can"ary" ]`,
		})
		if err == nil {
			err = r.Start(t.Context(), h)
		}
		if err != nil {
			t.Fatal(err)
		}
		if exit, err := r.Wait(t.Context(), h); err != nil || exit.Code != 0 || h.Sandbox != "" {
			t.Errorf("init %t: %+v, %v, sandbox %q", withInit, exit, err, h.Sandbox)
		}
		if stored := strings.Contains(cli(t, "inspect", h.ID), "canary"); stored == withInit {
			t.Errorf("init %t: the engine has the value: %t", withInit, stored)
		}
		if err := r.Remove(t.Context(), h); err != nil {
			t.Error(err)
		}
	}
}

package docker_test

import (
	"context"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// fakeAccess resolves everything to one digest, or refuses.
type fakeAccess struct {
	endpoint, digest string
	allowed          bool
}

func (a fakeAccess) Login() ci.RegistryLogin {
	return ci.RegistryLogin{Registry: a.endpoint, Username: "attempt", Password: "secret"}
}

func (a fakeAccess) Resolve(context.Context, string, string) (string, error) {
	if !a.allowed {
		return "", ci.Errorf(ci.Forbidden, "no answer or a refusal")
	}
	return a.digest, nil
}

func TestClusterImages(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	srv := httptest.NewServer(registry.New(registry.Logger(quiet)))
	t.Cleanup(srv.Close)
	endpoint := strings.TrimPrefix(srv.URL, "http://")
	id, local := derive(t, "LABEL cluster="+random()), endpoint+"/a/app"
	cli(t, "tag", id, local+":v1")
	digest := regexp.MustCompile(`sha256:[0-9a-f]{64}`).FindString(cli(t, "push", local+":v1"))
	cli(t, "rmi", "-f", id)
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", local+"@"+digest).Run() })

	r, name := open(t, newConfig()), ci.RegistryHost+"/a/app"
	pinned := name + "@" + digest
	for _, c := range []struct {
		what            string
		spec            runtime.Spec
		allowed, usable bool
	}{
		{"the first pull", runtime.Spec{Tenant: "a", Restricted: true, Image: name + ":v1"}, true, true},
		{"a restart without coordinators", runtime.Spec{Tenant: "a", Restricted: true, Image: pinned}, false, true},
		{"a tag without coordinators", runtime.Spec{Tenant: "a", Image: name + ":v1"}, false, false},
		{"a fork", runtime.Spec{Tenant: "a", Restricted: true, Fork: true, Image: pinned}, false, false},
		{"a fork, by ID", runtime.Spec{Tenant: "a", Restricted: true, Fork: true, Image: id}, false, false},
		{"another tenant", runtime.Spec{Tenant: "b", Image: pinned}, false, false},
		{"another tenant, on loopback", runtime.Spec{Tenant: "b", Image: local + "@" + digest}, false, false},
		{"another tenant, by ID", runtime.Spec{Tenant: "b", Image: id}, false, false},
		{"a restricted tenant, by ID", runtime.Spec{Tenant: "b", Restricted: true, Image: id}, false, false},
	} {
		c.spec.Registry = fakeAccess{endpoint, digest, c.allowed}
		gotID, gotDigest, release, err := r.ResolveImage(t.Context(), c.spec)
		if err == nil {
			release()
		}
		if (err == nil) != c.usable || c.usable && (gotID != id || gotDigest != pinned) {
			t.Errorf("%s: %s %s, %v", c.what, gotID, gotDigest, err)
		}
		if c.usable {
			continue
		}
		c.spec.Attempt, c.spec.Pull, c.spec.Command, c.spec.Dir = ci.AttemptID("test-"+random()), ci.PullNever, []string{"true"}, t.TempDir()
		if h, err := r.Prepare(t.Context(), c.spec); err == nil {
			t.Errorf("%s: a step may run the image (%v)", c.what, r.Remove(t.Context(), h))
		}
	}
	kept, err := r.Usage(t.Context())
	for _, k := range kept {
		if k.ID == id && !k.Foreign && !k.Only {
			return
		}
	}
	t.Errorf("disk clean-up does not cover the image: %v", err)
}

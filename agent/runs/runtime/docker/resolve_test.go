package docker_test

import (
	"net/http/httptest"
	"os/exec"
	"strings"
	"testing"

	"github.com/docker/docker/api/types/versions"
	"github.com/google/go-containerregistry/pkg/registry"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestResolveImage(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	older, newer, local, private := derive(t, "LABEL v=1"), derive(t, "LABEL v=2"), derive(t, "LABEL v=3"), derive(t, "LABEL v=4")
	srv := httptest.NewServer(registry.New(registry.Logger(quiet)))
	t.Cleanup(srv.Close)
	host := strings.TrimPrefix(srv.URL, "http://")
	pushed, unpushed, bare := host+"/app:v1", host+"/unpushed:v1", "slipway-test/local:"+random()
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", pushed, unpushed, bare).Run() })
	cli(t, "tag", newer, pushed)
	cli(t, "push", pushed)
	cli(t, "tag", older, pushed) // the host's tag is stale
	cli(t, "tag", local, unpushed)
	cli(t, "tag", local, bare)

	r := open(t, newConfig())
	restricted := map[ci.TenantID]bool{"a": true, "b": true}
	resolve := func(tenant ci.TenantID, image string) (id, digest string, err error) {
		id, digest, release, err := r.ResolveImage(t.Context(), runtime.Spec{Image: image, Tenant: tenant, Restricted: restricted[tenant]})
		if err == nil {
			release()
		}
		return id, digest, err
	}
	id, digest, err := resolve("a", pushed)
	if err != nil || id != newer || !strings.HasPrefix(digest, host+"/app@sha256:") {
		t.Fatalf("a tag: %s, %s, %v", id, digest, err)
	}
	// Before API 1.53, the containerd store does not say whether an image is local, so only host access allows one.
	info, err := r.Ping(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	api := strings.TrimSpace(cli(t, "version", "-f", "{{.Server.APIVersion}}"))
	if info.Containerd && versions.LessThan(api, "1.53") {
		_, _, err = resolve("a", unpushed)
		if err == nil {
			t.Error("a restricted tenant used an image of unknown origin")
		}
		restricted["a"] = false
	}
	for _, image := range []string{unpushed, bare, local} {
		if id, digest, err := resolve("a", image); err != nil || id != local || digest != local {
			t.Errorf("%s: %s, %s, %v", image, id, digest, err)
		}
	}

	// The local image loses its names. Only the tenant that deployed it can still use it.
	cli(t, "tag", private, unpushed)
	cli(t, "tag", private, bare)
	restricted["a"] = true
	if _, _, err := resolve("a", local); err != nil {
		t.Errorf("a rollback: %v", err)
	}
	if _, _, err := resolve("b", local); err == nil {
		t.Error("a restricted tenant used another's image by its ID")
	}

	srv.Close()
	if id, _, err := resolve("a", digest); err != nil || id != newer {
		t.Errorf("a digest needs no registry: %s, %v", id, err)
	}
	if _, _, err := resolve("a", pushed); err == nil {
		t.Error("a published tag was resolved without its registry")
	}
}

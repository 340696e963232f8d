//go:build e2e

package e2e

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// A TypeScript client that an npm generator derives from /openapi.json submits, pages, deploys and approves.
func TestE2EGeneratedClient(t *testing.T) {
	t.Parallel()
	needs.Program(t, "curl")
	needs.Program(t, "node")
	modules := needs.Cached(t, "openapi-client-1/node_modules", ".ci/install/openapi-client")
	script, err := filepath.Abs("testdata/openapi/run.sh")
	if err != nil {
		t.Fatal(err)
	}
	f := startPageFleet(t)
	cmd := exec.CommandContext(t.Context(), script, modules)
	cmd.Dir = t.TempDir()
	cmd.Env = f.environ("URL="+f.URL, "TOKEN="+f.token, "IMAGE="+busybox, "no_proxy=*")
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("the generated client failed: %v\n%s", err, out)
	}
	f.must("service", "retired").want(t, 0, "generated")
}

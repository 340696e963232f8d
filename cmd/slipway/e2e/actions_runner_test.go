//go:build e2e

package e2e

import (
	"compress/gzip"
	"fmt"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
)

// obeysFileModes is a step that passes only without root.
const obeysFileModes = `run: echo a >file; chmod 000 file; if cat file; then exit 1; fi`

// TestE2ERunnerUser is the part of TestE2ERunnerBuild that needs no package mirror.
func TestE2ERunnerUser(t *testing.T) {
	t.Parallel()
	f := startActionsFleet(t)
	f.must("actions", "runner", "set", "plain", "--image", actionsImage, "--user", "1001", "--first")
	r := f.run(actionsWorkflow(`
  user:
    runs-on: plain
    steps:
      - ` + obeysFileModes + `
      - run: touch ~/a /tmp/a $RUNNER_TEMP/a; docker version; echo a=$(id -u) >>$GITHUB_OUTPUT
  root:
    runs-on: other
    steps:
      - ` + obeysFileModes + `
`))
	if r.step(t, "user").State != "passed" || r.step(t, "root").State != "failed" {
		t.Errorf("want only the job with a user to pass: %s", f.allLogs(r))
	}

	before := f.must("actions", "show").stdout
	f.in(t.TempDir(), "actions", "runner", "build", "--base", ci.RegistryHost+"/default/missing:1").want(t, 1, "the runners are unchanged")
	after := f.must("actions", "show").stdout
	if after != before {
		t.Errorf("a failed build has changed the settings:\n%s", after)
	}
}

// TestE2ERunnerBuild builds the real Dockerfile, and uses its image in another tenant.
//
//test:suite recipes
func TestE2ERunnerBuild(t *testing.T) {
	f := startActionsFleet(t)
	f.must("tenant", "create", "shop", "--restricted")
	f.pushRecipeImage("default/base:1", runnerBase(t))
	f.must("actions", "runner", "build", "--base", ci.RegistryHost+"/default/base:1")
	r := f.run(actionsWorkflow(fmt.Sprintf(`
  test:
    runs-on: ubuntu-latest
    steps:
      - %s
      - run: test "$(whoami) $(sudo whoami) $HOME" = "runner root /home/runner"
      - run: for program in %s; do PATH=$PATH:/usr/sbin command -v $program; done
      - run: yarn --version; pnpm --version; sudo npm --version; docker version
      - run: sudo rm -rf /var/lib/apt/lists/*; sudo apt-get install figlet cowsay; figlet ok
      - run: npm install --global semver; semver 1.2.3; mkdir /opt/hostedtoolcache/tool
`, obeysFileModes, strings.Join(actions.BuiltPrograms, " "))), "--tenant", "shop")
	if r.State != "passed" {
		t.Error(f.allLogs(r))
	}
}

// runnerBase returns the image of the archive that .ci/install/runner-base builds.
func runnerBase(t *testing.T) v1.Image {
	script := exec.CommandContext(t.Context(), "../../../.ci/install/runner-base")
	script.Stderr = t.Output()
	archive, err := script.Output()
	if err != nil {
		t.Fatalf("cannot build the base: %v", err)
	}
	layer, err := tarball.LayerFromFile(strings.TrimSpace(string(archive)), tarball.WithCompressionLevel(gzip.NoCompression))
	if err != nil {
		t.Fatal(err)
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"},
		Config: v1.Config{Env: []string{
			"PATH=/opt/node/commands:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin", "NODE_EXTRA_CA_CERTS=/etc/ssl/host-certificates.crt",
		}},
	})
	if err == nil {
		image, err = mutate.AppendLayers(image, layer)
	}
	if err != nil {
		t.Fatal(err)
	}
	return image
}

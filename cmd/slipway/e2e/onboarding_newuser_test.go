//go:build e2e

package e2e

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// newUserWorkflow passes only in the built runner, with the home directory of its image and with Docker's socket.
const newUserWorkflow = `on: pull_request
jobs:
  test:
    runs-on: ubuntu-latest
    steps:
      - run: |
          . /etc/os-release
          test -L /var/run && test -s ~/.bashrc
          echo "$(whoami) on $ID with Yarn $(yarn --version | cut -d. -f1) and sudo as $(sudo whoami)"
          docker version
`

// TestE2ENewUserTriesActions runs the README's try as a new user does: without root or a fleet, and with a runner that the
// try builds on Debian. TestE2ERunnerBuild installs the runner's real packages, which needs a network.
//
//test:suite e2e core
//test:long
func TestE2ENewUserTriesActions(t *testing.T) {
	needs.Root(t)
	needs.Image(t, busybox)
	base := needs.Cached(t, "runner-base-offline.tar", ".ci/install/runner-base offline")
	needs.OwnEngine(t) // it replaces the default image of Actions jobs
	const path = "ENV PATH=/opt/node/commands:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin"
	docker(t, "import", "--change", path, base, ci.DefaultActionsImage)
	t.Cleanup(func() { docker(t, "rmi", "--force", ci.DefaultActionsImage) })

	f := startFleet(t, withoutRoot)
	f.leaveToTry()
	project := &repo{f, f.path("my-project")}
	project.write(map[string]string{".github/workflows/ci.yml": newUserWorkflow})
	try := func() *exec.Cmd { return project.tryAsUser(strings.TrimSpace(readmeLine(t, "slipway try"))) }
	const building, ran = "building the runner", "runner on debian with Yarn 1 and sudo as root"
	f.finish(try()).want(t, 0, "no cluster is configured", building, ran, "the try has passed")
	second := f.finish(try()).want(t, 0, ran, "the try has passed")
	if strings.Contains(second.stdout+second.stderr, building) {
		t.Errorf("the second try has built the runner again:\n%s", second)
	}
}

//go:build e2e

package e2e

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// virtualenvWorkflow records the path of its workspace as pip does: in a script's interpreter, and for an editable package.
const virtualenvWorkflow = `
name: virtualenv
timeout: 10m
x-cache: &cache { path: .venv, key: venv }
defaults: { WHERE }
steps:
  - id: install
    cache: *cache
    run: |
      mkdir -p .venv/bin
      ln -sf /bin/sh .venv/bin/sh
      echo "packages of $SLIPWAY_RUN_ID" >.venv/packages
      printf '#!%s\ncat %s %s\n' "$PWD/.venv/bin/sh" "$PWD/.venv/packages" "$PWD/source" >.venv/bin/tool
      chmod +x .venv/bin/tool
      echo "source of install" >source
      echo "has installed"
      sleep SECONDS
  - { id: pause, block: Continue }
  - { id: test, cache: *cache, run: 'echo "source of test" >source; .venv/bin/tool' }
`

// TestE2ECachedPathsLeadToTheOwnWorkspace runs a cached script while another run works at the path that it names.
func TestE2ECachedPathsLeadToTheOwnWorkspace(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	needs.Root(t)
	f := startFleet(t)
	for name, where := range map[string]string{"container": "image: " + busybox + ", pull: never", "process": "executor: process"} {
		submit := func(seconds string) string {
			return f.submit(strings.NewReplacer("WHERE", where, "SECONDS", seconds, "virtualenv", name).Replace(virtualenvWorkflow)).ID
		}
		own := submit("0")
		f.awaitStep(own, "pause", "blocked")
		other := submit("600")
		f.awaitLog(other+"/install", "has installed")
		f.must("step", "approve", own+"/pause")
		f.wait(own)
		log := f.currentLog(own, "test")
		if !strings.Contains(log, "packages of "+own) || !strings.Contains(log, "source of test") {
			t.Errorf("%s: the script has not used the files of its step:\n%s", name, log)
		}
		f.must("runs", "cancel", other)
		f.wait(other)
	}
}

//go:build e2e

package e2e

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2EDefaultShell: in a process, and in images with and without bash, a failure in a pipe fails the script.
func TestE2EDefaultShell(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	needs.Image(t, actionsImage)
	f := startFleet(t)
	for name, c := range map[string]struct{ where, shell string }{
		"process": {"executor: process", "bash"},
		"BusyBox": {"image: " + busybox, "sh"},
		"Debian":  {"image: " + actionsImage + ", user: 1234", "bash"},
	} {
		t.Run(name, func(t *testing.T) {
			r := f.run(`
checkout: false
defaults: { ` + c.where + ` }
steps:
  - { id: which, run: 'echo "in ${BASH_VERSION:+ba}sh" | cat' }
  - { id: pipe, needs: [], run: (exit 3) | cat }
  - { id: after, needs: [], run: exit 0, after: (exit 4) | cat }
  - { id: early, needs: [], run: yes | head -n 1 }
  - { id: old, needs: [], shell: /bin/sh -e, run: (exit 3) | cat }
  - { id: other, needs: [], run: "#!/bin/cat\nno shell reads this" }
`)
			r.ends(t, 1, "which=passed pipe=failed(exit_code) after=failed(exit_code) early=failed(exit_code) old=passed other=passed")
			for step, want := range map[string]string{
				"which": "in " + c.shell + "\n", "after": "after failed with exit code 4", "other": "no shell reads this",
			} {
				log := f.rawLog(r.ID + "/" + step)
				if !strings.Contains(log, want) {
					t.Errorf("the log of %s lacks %q:\n%s", step, want, log)
				}
			}
			message := r.step(t, "early").last(t).Message
			if !strings.HasPrefix(message, "exit code 141: a command wrote to a pipe") {
				t.Errorf("the broken pipe is reported as %q", message)
			}
		})
	}
}

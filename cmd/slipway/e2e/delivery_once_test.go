//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// TestE2EDeploymentRunsOnce freezes the fleet during a deployment workflow that says nothing of disconnected agents.
func TestE2EDeploymentRunsOnce(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker(), failpoints(t), shortTimes())
	f.must("env", "create", "prod")
	first, second := f.path("first"), f.path("second")
	code := f.newRepo(map[string]string{
		".slipway/service.yaml": "{ service: app, release: { workflow: build }, deploy: { workflow: install }, pipeline: [prod] }",
		".slipway/build.yaml":   `{ on: push, checkout: false, steps: [{ executor: process, run: "true" }] }`,
		".slipway/install.yaml": `checkout: false
steps:
- executor: process
  run: |
    cd ` + filepath.Dir(first) + `
    [ "$SLIPWAY_ATTEMPT" = 1 ] || { cut -d ' ' -f 1 /proc/uptime > second; exit 0; }
    while :; do cut -d ' ' -f 1 /proc/uptime >> first; sleep 0.05; done
`,
	})
	f.must("repo", "link", code.dir, "--poll", "1s")
	commit := code.commit(nil)
	f.eventually("the deployment runs", func() bool {
		info, err := os.Stat(first)
		return err == nil && info.Size() > 0
	})
	err := f.proc.Signal(syscall.SIGSTOP)
	if err != nil {
		t.Fatal(err)
	}
	f.eventually("the deployment has stopped", func() bool { return uptime(t) > lastMark(t, first)+1.5 })
	err = f.proc.Signal(syscall.SIGCONT)
	if err != nil {
		t.Fatal(err)
	}
	(&project{t: t, f: f}).awaitPromotion("prod", commit, "succeeded")
	if lastMark(t, second) <= lastMark(t, first) {
		t.Error("the second attempt began while the first one ran")
	}
}

//go:build e2e

package installs

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// TestE2ESlices runs a step on a host where systemd has the engine's control groups, as
// Debian's engine does by default: what the step starts through its Docker socket shares
// the step's memory, and the slice goes with the step.
func TestE2ESlices(t *testing.T) {
	needs.Docker(t)
	runtimetest.NeedImage(t)
	const image = "slipway-demo/base:latest"
	sh(t, "DEMO_IMAGE_GO=no deploy/demo-image.sh "+image)
	saved := filepath.Join(t.TempDir(), "images.tar")
	if out, err := exec.Command("docker", "save", "-o", saved, image, runtimetest.Image).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	h := newHost(t)
	h.must(`ip link add eth0 type veth peer name eth1; ip addr add 10.77.0.1/24 dev eth0; ip link set eth0 up
		systemd-run --unit engine dockerd --data-root /run/engine --exec-opt native.cgroupdriver=systemd`)
	h.until("the engine answers", func() bool { _, err := h.try("docker info"); return err == nil })
	h.copy(saved, "/run/images.tar")
	h.copy(filepath.Join(root(t), "bin", "slipway"), "/opt/slipway")
	h.must("docker load -i /run/images.tar; systemd-run --unit dev -E HOME=/root /opt/slipway dev")
	h.until("the fleet is ready", func() bool { _, err := h.try("/opt/slipway agent list | grep ready"); return err == nil })

	workflow := filepath.Join(t.TempDir(), "w.yaml")
	if err := os.WriteFile(workflow, []byte(`steps:
- id: parent
  image: `+image+`
  pull: never
  docker: host
  checkout: false
  timeout: 2m
  resources: { memory: 64Mi }
  run: |
    docker run --rm `+runtimetest.Image+` sh -c 'head -c 8m /dev/zero | tail | wc -c'
    docker run --rm `+runtimetest.Image+` sh -c 'head -c 200m /dev/zero | tail | wc -c'
`), 0o600); err != nil {
		t.Fatal(err)
	}
	h.copy(workflow, "/root/w.yaml")
	out := h.must("/opt/slipway run --follow -f /root/w.yaml 2>&1")
	if !strings.Contains(out, "8388608") || !strings.Contains(out, "Killed") {
		t.Errorf("a step with 64 MiB and its containers: %s", out)
	}
	if made := h.must("journalctl --no-pager -u 'slipway-*.slice'"); !strings.Contains(made, "Created slice") {
		t.Errorf("the step had no slice: %s", made)
	}
	h.until("its control groups are gone", func() bool { return h.must("find /sys/fs/cgroup -ignore_readdir_race -name 'slipway-*.slice'") == "" })
}

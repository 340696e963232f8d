package docker_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A step cannot get around its limits by starting a container beside it.
func TestChildrenShareTheStepsBudget(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	needs.Root(t)
	r := open(t, newConfig())
	if _, err := r.Ping(t.Context()); err != nil {
		t.Fatal(err)
	}
	h := start(t, r, runtime.Spec{
		Image: runtimetest.Image, Script: "sleep 3600", DockerSocket: true,
		Resources: ci.Resources{Memory: 48 << 20, Pids: 40},
	})
	parent := r.CgroupParent(h.Attempt)
	path := parent
	if strings.HasSuffix(parent, ".slice") { // systemd's
		path = "/slipway.slice/" + parent
	}
	groups, err := filepath.Glob("/sys/fs/cgroup/*" + path) // of version 1
	if _, serr := os.Stat("/sys/fs/cgroup" + path); serr == nil {
		groups = append(groups, "/sys/fs/cgroup"+path)
	}
	if err != nil || parent == "" || len(groups) == 0 {
		t.Fatalf("the step is in no control group of its own: %q, %v, %v", parent, groups, err)
	}
	child := cli(t, "create", "--cgroup-parent", parent, runtimetest.Image, "sh", "-c", "head -c 200m /dev/zero | tail")
	defer cli(t, "rm", "-f", child)
	cli(t, "start", child)
	if code := strings.TrimSpace(cli(t, "wait", child)); code == "0" {
		t.Error("a child of a step with 48 MiB held 200 MiB")
	}
	usage, err := r.Sample(t.Context(), h)
	if err != nil || usage.MaxMemory == 0 {
		t.Errorf("usage of the step and its children: %+v, %v", usage, err)
	}
	cli(t, "rm", "-f", child)
	if err := r.Remove(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	for _, dir := range groups {
		if _, err := os.Stat(dir); !os.IsNotExist(err) {
			t.Errorf("%s is left: %v", dir, err)
		}
	}
}

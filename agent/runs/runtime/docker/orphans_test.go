package docker_test

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A classic build leaves an unlabeled container if the engine dies. It is removed with its volumes,
// unless it is running or belongs to another agent.
func TestLostBuild(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	needs.Root(t)
	cfg := newConfig()
	r := open(t, cfg)
	neighbour := cfg
	neighbour.Agent = "neighbour"
	other := open(t, neighbour)
	for _, r := range []*docker.Runtime{r, other} {
		if _, err := r.Ping(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	id, runs := ci.AttemptID("test-"+random()), ci.AttemptID("test-"+random())
	t.Cleanup(func() { // its control group
		if err := r.Remove(context.WithoutCancel(t.Context()), runtime.Handle{Attempt: runs, DockerSocket: true}); err != nil {
			t.Error(err)
		}
	})
	create := func(args ...string) string {
		c := cli(t, slices.Concat([]string{"create", "-v", "/anonymous"}, args, []string{runtimetest.Image, "sleep", "600"})...)
		t.Cleanup(func() { cli(t, "rm", "-fv", c) })
		return c
	}
	lost := create("--cgroup-parent", r.CgroupParent(id))
	volume := cli(t, "inspect", "-f", "{{(index .Mounts 0).Name}}", lost)
	stay := []string{create(), create("--cgroup-parent", other.CgroupParent(id)), create("--cgroup-parent", r.CgroupParent(runs))}
	cli(t, "start", stay[2])
	for range 2 { // the first List inspects it, and the second uses the cached result
		if got, err := r.List(t.Context()); err != nil || len(got) != 1 || !got[id].DockerSocket {
			t.Fatalf("List = %+v, %v, want attempt %s", got, err, id)
		}
	}
	got, err := r.List(t.Context())
	if err == nil {
		err = r.Remove(t.Context(), got[id])
	}
	if err != nil {
		t.Fatal(err)
	}
	there := cli(t, "ps", "-aq", "--no-trunc") + cli(t, "volume", "ls", "-q")
	if strings.Contains(there, lost) || strings.Contains(there, volume) {
		t.Error("the container of the build is left, or its volume")
	}
	for i, c := range stay {
		if !strings.Contains(there, c) {
			t.Errorf("container %d of others is gone", i)
		}
	}
	if got, err := r.List(t.Context()); err != nil || len(got) > 0 {
		t.Errorf("List = %+v, %v, want nothing", got, err)
	}
}

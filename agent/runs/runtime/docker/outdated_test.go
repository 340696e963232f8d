package docker_test

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A container requested by a killed agent has outdated credentials. The next agent replaces it,
// unless user code has run in it.
func TestPrepareAfterAKill(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	s := runtime.Spec{Image: runtimetest.Image, Script: "sleep 600", Env: []string{"KEY=old"}}
	first := prepare(t, r, s)
	s.Attempt, s.Dir, s.Pull = first.Attempt, t.TempDir(), ci.PullNever
	key := func(value string) string {
		t.Helper()
		s.Env = []string{"KEY=" + value}
		h, err := r.Prepare(t.Context(), s)
		if err != nil {
			t.Fatal(err)
		}
		return h.ID
	}
	second := key("new")
	if env := cli(t, "inspect", "--format", "{{.Config.Env}}", second); second == first.ID || !strings.Contains(env, "KEY=new") {
		t.Errorf("it has %s", env)
	}
	if again := key("new"); again != second {
		t.Error("a container like that is made anew")
	}
	if err := r.Start(t.Context(), runtime.Handle{Attempt: first.Attempt, Runtime: docker.Name, ID: second}); err != nil {
		t.Fatal(err)
	}
	if now := key("newest"); now != second {
		t.Error("a container that runs is made anew")
	}
}

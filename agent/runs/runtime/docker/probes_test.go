package docker_test

import (
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// A restarted agent prepares a job without the containers that read its image and the engine's limits.
func TestProbesOutliveTheAgent(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	var created atomic.Int32
	cfg := pooled(0)
	cfg.Probes = t.TempDir()
	cfg.Host = proxyEngine(t, func(_ http.ResponseWriter, r *http.Request) bool {
		if strings.HasSuffix(r.URL.Path, "/containers/create") {
			created.Add(1)
		}
		return false
	})
	containersOfJob := func(t *testing.T) int32 {
		created.Store(0)
		r := open(t, cfg)
		h := start(t, r, runtime.Spec{
			Image: runtimetest.Image, User: "user",
			Replaced: []runtime.Mount{{Source: t.TempDir(), Target: "/etc"}, {Source: t.TempDir(), Target: runtime.HomePrefix}},
			Script:   `test "$(id -un)" = user && grep " /home/user " /proc/mounts && test "$(ulimit -n)" -gt 1024`,
		})
		exit, err := r.Wait(t.Context(), h)
		if err != nil || exit.Code != 0 {
			t.Errorf("the step lacks its user, home directory or limit: %+v, %v", exit, err)
		}
		return created.Load()
	}
	t.Run("first start", func(t *testing.T) {
		count := containersOfJob(t)
		if count < 2 {
			t.Errorf("the agent has created %d containers, so it has probed nothing", count)
		}
	})
	t.Run("restart", func(t *testing.T) {
		count := containersOfJob(t)
		if count != 1 {
			t.Errorf("the agent has created %d containers, want only the step's", count)
		}
	})
}

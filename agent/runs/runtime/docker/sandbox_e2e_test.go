//go:build e2e

package docker_test

import (
	"context"
	"errors"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
)

// After an agent is killed, its successor keeps the sandboxes that steps have joined and removes
// the rest, but not those of other agents.
func TestE2ESandboxesOfAnEarlierAgent(t *testing.T) {
	t.Parallel()
	cfg, other := pooled(2), pooled(1)
	other.Cluster = cfg.Cluster
	warm(t, open(t, other), 1)
	killed := open(t, cfg)
	warm(t, killed, 2)
	h := start(t, killed, runtime.Spec{Image: runtimetest.Image, Script: "sleep 600"})
	lost := prepare(t, killed, runtime.Spec{Image: runtimetest.Image, Script: "sleep 600"})
	// Simulate a container that was never journaled, and a claimed sandbox without a container.
	claimed := killed.Claim("claimed")
	before := sandboxes(t, cfg)
	next := open(t, cfg)
	warm(t, next, 2)
	after := sandboxes(t, cfg)
	for _, name := range before {
		keep := name == h.Sandbox || name == lost.Sandbox
		if slices.Contains(after, name) != keep {
			t.Errorf("sandbox %s stays: %t; of the steps are %s and %s, claimed was %q", name, !keep, h.Sandbox, lost.Sandbox, claimed)
		}
	}
	if left := sandboxes(t, other); len(left) != 1 {
		t.Errorf("another agent is left with %v", left)
	}
	// The next agent's handle has only the attempt ID.
	if err := errors.Join(next.Remove(t.Context(), h), next.Remove(t.Context(), runtime.Handle{Attempt: lost.Attempt})); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the sandboxes of the steps are gone", func() bool {
		now := sandboxes(t, cfg)
		return !slices.Contains(now, h.Sandbox) && !slices.Contains(now, lost.Sandbox)
	})
}

// A sandbox that died is not the step's failure.
func TestE2EDeadSandbox(t *testing.T) {
	t.Parallel()
	cfg := pooled(2)
	r := open(t, cfg)
	warm(t, r, 2)
	h := prepare(t, r, runtime.Spec{Image: runtimetest.Image, Script: "cat /proc/net/route; exit 3"})
	for _, name := range sandboxes(t, cfg) {
		cli(t, "kill", name)
	}
	if err := r.Start(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	var out text
	e, err := r.Wait(t.Context(), h)
	if err = errors.Join(err, r.Logs(t.Context(), h, "", &out)); err != nil || e.Code != 3 || !strings.Contains(out.String(), "eth0") {
		t.Errorf("%+v, %v, output %q", e, err, out.String())
	}
	// The other dead sandbox was idle, and must not be given to a step.
	eventually(t, "the pool is alive", func() bool {
		return r.Idle() == 2 && !strings.Contains(cli(t, "ps", "-a", "--format", "{{.State}}", "--filter", "label="+docker.LabelAgent+"="+string(cfg.Agent),
			"--filter", "label="+docker.LabelSandbox, "--filter", "name=slipway-sandbox"), "exited")
	})
	// A removed sandbox does not fail the step either.
	// Its new container also gets the directories above its caches.
	cache := t.TempDir()
	h = prepare(t, r, runtime.Spec{
		Image: runtimetest.Image, User: "1000", Shared: []string{cache}, Mounts: []runtime.Mount{{Source: cache, Target: "/above/cache"}},
		Script: "grep -q eth0 /proc/net/route && touch /above/file && exit 4",
	})
	cli(t, "rm", "-f", h.Sandbox)
	if err := r.Start(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	if e, err := r.Wait(t.Context(), h); err != nil || e.Code != 4 {
		t.Errorf("with a cache: %+v, %v", e, err)
	}
	warm(t, r, 2)
	h = prepare(t, r, runtime.Spec{Image: runtimetest.Image, Script: "ping -c 1 -W 20 host.docker.internal >/dev/null; exit 4"})
	cli(t, "rm", "-f", h.Sandbox)
	if err := r.Start(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	if e, err := r.Wait(t.Context(), h); err != nil || e.Code != 4 || h.Sandbox == "" {
		t.Errorf("%+v, %v", e, err)
	}
}

// A sandbox that exits while a step joins it does not fail the step, whichever error the engine returns.
func TestE2EDyingSandbox(t *testing.T) {
	t.Parallel()
	r := open(t, pooled(1))
	for range 6 {
		warm(t, r, 1)
		h := prepare(t, r, runtime.Spec{Image: runtimetest.Image, Script: "exit 3"})
		end := exec.Command("docker", "rm", "-f", h.Sandbox)
		if err := end.Start(); err != nil {
			t.Fatal(err)
		}
		if err := r.Start(t.Context(), h); err != nil {
			t.Errorf("Start: %v", err)
		}
		if e, err := r.Wait(t.Context(), h); err != nil || e.Code != 3 || e.Reason != "" {
			t.Errorf("it ends with %+v, %v", e, err)
		}
		if err := errors.Join(end.Wait(), r.Remove(t.Context(), h)); err != nil {
			t.Error(err)
		}
	}
}

// Close removes the pool, but a running step keeps its network.
func TestE2ESandboxesClose(t *testing.T) {
	t.Parallel()
	cfg := pooled(2)
	keeper := open(t, cfg) // removes the step when the test ends
	r := open(t, cfg)
	warm(t, r, 1)
	h := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "sleep 600"})
	t.Cleanup(func() {
		if err := keeper.Remove(context.Background(), h); err != nil {
			t.Error(err)
		}
	})
	if err := r.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	if left := sandboxes(t, cfg); len(left) != 1 || left[0] != h.Sandbox {
		t.Errorf("left are %v, want %s", left, h.Sandbox)
	}
}

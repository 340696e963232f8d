package docker_test

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// warm sweeps and waits until n sandboxes are idle.
func warm(t testing.TB, r *docker.Runtime, n int) {
	t.Helper()
	if err := r.Sweep(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "sandboxes are idle", func() bool { return r.Idle() >= n })
}

// eventually polls for something that no event announces.
func eventually(t testing.TB, what string, ok func() bool) {
	t.Helper()
	testkit.Within(t, 90*time.Second, what, ok)
}

// pooled is newConfig with n sandboxes.
func pooled(n int) docker.Config {
	cfg := newConfig()
	cfg.Sandboxes = n
	return cfg
}

// ps lists containers of an agent by a label of theirs.
func ps(t testing.TB, cfg docker.Config, label string) []string {
	t.Helper()
	return strings.Fields(cli(t, "ps", "-a", "--format", "{{.Names}}", "--filter", "label="+docker.LabelAgent+"="+string(cfg.Agent),
		"--filter", "label="+label))
}

// sandboxes lists an agent's sandboxes, without the steps that joined them.
func sandboxes(t testing.TB, cfg docker.Config) []string {
	t.Helper()
	return slices.DeleteFunc(ps(t, cfg, docker.LabelSandbox), func(name string) bool {
		return !strings.HasPrefix(name, "slipway-sandbox-")
	})
}

// A step in a sandbox reaches the host but no other step. Once it has sent a packet, the sandbox is
// not reused.
//
//test:long
func TestSandboxNetwork(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	cfg := pooled(2)
	r := open(t, cfg)
	warm(t, r, 2)
	gateway, err := r.Gateway(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", net.JoinHostPort(gateway, "0"))
	if err != nil {
		t.Fatal(err)
	}
	var g errgroup.Group
	g.Go(func() error {
		for {
			c, err := ln.Accept()
			if err != nil {
				return nil
			}
			_ = c.Close()
		}
	})
	defer func() { _ = errors.Join(ln.Close(), g.Wait()) }()
	neighbour := start(t, r, runtime.Spec{Image: runtimetest.Image, Script: "while true; do nc -l -p 7000 </dev/null; done"})
	address := cli(t, "inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", neighbour.Sandbox)
	eventually(t, "the neighbour listens", func() bool {
		c, err := net.DialTimeout("tcp", address+":7000", time.Second)
		if err == nil {
			_ = c.Close()
		}
		return err == nil
	})
	_, port, _ := net.SplitHostPort(ln.Addr().String())
	h := prepare(t, r, runtime.Spec{Image: runtimetest.Image, Script: fmt.Sprintf(`
nc -w 5 host.docker.internal %s </dev/null && echo host
nc -w 2 %s 7000 </dev/null 2>/dev/null || echo alone
hostname`, port, address)})
	if h.Sandbox == "" || h.Sandbox == neighbour.Sandbox || neighbour.Sandbox == "" {
		t.Fatalf("sandboxes %q and %q, want two", h.Sandbox, neighbour.Sandbox)
	}
	if err := r.Start(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	var out text
	if err := r.Logs(t.Context(), h, "", &out); err != nil {
		t.Fatal(err)
	}
	lines := strings.Fields(out.String())
	if len(lines) != 3 || lines[0] != "host" || lines[1] != "alone" {
		t.Errorf("the step says %q", out.String())
	}
	used := map[string]bool{h.Sandbox: true, neighbour.Sandbox: true}
	if err := errors.Join(r.Remove(t.Context(), h), r.Remove(t.Context(), neighbour)); err != nil {
		t.Fatal(err)
	}
	warm(t, r, 1)
	if h := prepare(t, r, runtime.Spec{Image: runtimetest.Image, Script: "true"}); h.Sandbox == "" || used[h.Sandbox] {
		t.Errorf("sandbox %q, used before: %v", h.Sandbox, used)
	}
	eventually(t, "used sandboxes are gone", func() bool {
		return !slices.ContainsFunc(sandboxes(t, cfg), func(name string) bool { return used[name] })
	})
}

// A step with a Docker socket can find its own container by hostname.
func TestStepFindsItself(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, pooled(1))
	warm(t, r, 1)
	h := start(t, r, runtime.Spec{Image: runtimetest.Image, DockerSocket: true, Script: "hostname"})
	var out text
	if err := r.Logs(t.Context(), h, "", &out); err != nil || out.Len() < 8 || !strings.HasPrefix(h.ID, strings.TrimSpace(out.String())) {
		t.Errorf("host name %q, %v, want the beginning of %s", out.String(), err, h.ID)
	}
}

// A step without a network has none, and needs no sandbox.
func TestNetworkNone(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	cfg := pooled(1)
	r := open(t, cfg)
	warm(t, r, 1)
	h := start(t, r, runtime.Spec{Image: runtimetest.Image, Network: ci.NetworkNone, Script: "ls /sys/class/net"})
	var out text
	if err := r.Logs(t.Context(), h, "", &out); err != nil || out.String() != "lo\n" || h.Sandbox != "" || r.Idle() != 1 {
		t.Errorf("interfaces %q, %v, sandbox %q, %d idle", out.String(), err, h.Sandbox, r.Idle())
	}
}

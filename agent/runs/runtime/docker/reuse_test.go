package docker_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// runInSandbox runs a step in a sandbox, removes it, and returns its output and the sandbox's name.
func runInSandbox(t *testing.T, r *docker.Runtime, s runtime.Spec) (out, sandbox string) {
	t.Helper()
	s.Image = runtimetest.Image
	h := start(t, r, s)
	var said text
	if err := r.Logs(t.Context(), h, "", &said); err != nil {
		t.Fatal(err)
	}
	if e, err := r.Wait(t.Context(), h); err != nil || e.Code != 0 {
		t.Fatalf("%+v, %v, output %q", e, err, said.String())
	}
	if err := r.Remove(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	return said.String(), h.Sandbox
}

// openWithReuse returns a runtime with n idle, reusable sandboxes.
func openWithReuse(t *testing.T, n int) (*docker.Runtime, docker.Config) {
	t.Helper()
	needs.Root(t) // only root sees what steps leave in a network
	cfg := pooled(n)
	r := open(t, cfg)
	warm(t, r, n)
	return r, cfg
}

// tamperScript tries, as root, each way to change a network without sending a packet.
const tamperScript = `
for f in hosts hostname resolv.conf; do echo leaked >>/etc/$f; done
chmod 600 /etc/hosts
ip link set eth0 mtu 1000
ip addr add 10.9.9.9/32 dev lo
ip route add 10.9.9.0/24 dev eth0
ip neigh add 10.9.9.8 lladdr 02:00:00:00:00:01 dev eth0
echo 1 >/proc/sys/net/ipv4/tcp_syncookies
iptables -A OUTPUT -j DROP
unshare -Urn true
nc -l -p 7000 </dev/null &
until grep -q :1B58 /proc/net/tcp6; do sleep 0.01; done
`

// networkStateScript prints all that a step can see of its network.
const networkStateScript = `
set +e
cat /etc/hosts /etc/hostname /etc/resolv.conf
ls -ln /etc/hosts /etc/hostname /etc/resolv.conf | awk '{print $1, $3, $4, $5, $9}'
ip addr; ip route; ip neigh
for f in tcp tcp6 udp udp6 raw raw6 unix packet arp igmp; do echo $f; awk '{print $1, $2, $3, $4}' /proc/net/$f; done
grep -rs . /proc/sys/net | sort
`

// A reused sandbox looks like a new one, whatever the previous step did as root.
func TestSandboxAgain(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r, _ := openWithReuse(t, 1)
	fresh, first := runInSandbox(t, r, runtime.Spec{Tenant: "a", Shell: []string{"/bin/sh"}, Script: networkStateScript})
	if !strings.Contains(fresh, "host.docker.internal") || !strings.Contains(fresh, "eth0") {
		t.Errorf("a step sees %q", fresh)
	}
	_, second := runInSandbox(t, r, runtime.Spec{Tenant: "a", Shell: []string{"/bin/sh"}, Script: tamperScript})
	after, third := runInSandbox(t, r, runtime.Spec{Tenant: "a", Shell: []string{"/bin/sh"}, Script: networkStateScript})
	if first == "" || first != second || second != third {
		t.Errorf("sandboxes %q, %q, %q, want one", first, second, third)
	}
	a, b := strings.Split(fresh, "\n"), strings.Split(after, "\n")
	for _, line := range b {
		if !slices.Contains(a, line) {
			t.Errorf("new for the next step: %s", line)
		}
	}
	if len(a) != len(b) {
		t.Errorf("%d lines, then %d", len(a), len(b))
	}
}

// A single packet prevents reuse, because it can leave state elsewhere for an unknown time.
func TestSandboxUsed(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r, cfg := openWithReuse(t, 1)
	for what, script := range map[string]string{
		"loopback": "nc -l -p 7000 >/dev/null </dev/null & until nc 127.0.0.1 7000 </dev/null; do sleep 0.01; done",
		"a name":   "nslookup nothing.invalid || true",
		"the host": "ping -c 1 host.docker.internal",
	} {
		warm(t, r, 1)
		_, name := runInSandbox(t, r, runtime.Spec{Tenant: "a", Script: script})
		if name == "" {
			t.Errorf("%s: no sandbox", what)
		}
		eventually(t, "it is gone after "+what, func() bool { return !slices.Contains(sandboxes(t, cfg), name) })
	}
}

// A tenant never gets or waits for a sandbox that another tenant has used.
func TestSandboxOfAnotherTenant(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r, cfg := openWithReuse(t, 1)
	_, a := runInSandbox(t, r, runtime.Spec{Tenant: "a", Script: "true"})
	if _, b := runInSandbox(t, r, runtime.Spec{Tenant: "b", Script: "true"}); b != "" {
		t.Errorf("another tenant gets %s after %s", b, a)
	}
	eventually(t, "there is another one", func() bool { return r.Idle() > 0 && !slices.Contains(sandboxes(t, cfg), a) })
	if _, b := runInSandbox(t, r, runtime.Spec{Tenant: "b", Script: "true"}); b == "" || b == a {
		t.Errorf("another tenant gets %q after %s", b, a)
	}
}

// A repeated Remove, by this process or the next, leaves a sandbox that another step now uses.
func TestSandboxRemovedTwice(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r, cfg := openWithReuse(t, 1)
	first := start(t, r, runtime.Spec{Image: runtimetest.Image, Tenant: "a", Script: "true"})
	if _, err := r.Wait(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	if err := r.Remove(t.Context(), first); err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	second := start(t, r, runtime.Spec{
		Image: runtimetest.Image, Tenant: "a", Mounts: []runtime.Mount{{Source: dir, Target: "/w"}},
		Script: "until [ -e /w/go ]; do sleep 0.05; done; ip addr show eth0 && ping -c 1 -W 20 host.docker.internal >/dev/null",
	})
	if second.Sandbox != first.Sandbox {
		t.Fatalf("sandboxes %q and %q, want one", first.Sandbox, second.Sandbox)
	}
	next := open(t, cfg)
	for _, r := range []*docker.Runtime{r, next} {
		if err := r.Remove(t.Context(), first); err != nil {
			t.Fatal(err)
		}
		if err := r.Sweep(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, "go"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if e, err := r.Wait(t.Context(), second); err != nil || e.Code != 0 {
		t.Errorf("%+v, %v", e, err)
	}
}

//go:build e2e

package docker_test

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// The engine's network namespace stands for a cloud host. It has no route out, and its own server at the metadata address.
func TestE2EStepsCannotReachInstanceMetadata(t *testing.T) {
	needs.Program(t, "iptables")
	busybox := needs.Program(t, "busybox")
	e := newEngine(t)
	onHost := func(script string) *exec.Cmd {
		return exec.CommandContext(t.Context(), "nsenter", "--net", "--target", strconv.Itoa(e.cmd.Process.Pid), "--", "sh", "-ec", script)
	}
	const stale = "br-0123456789ab"
	out, err := onHost("ip link set lo up; ip address add 169.254.169.254/32 dev lo; " +
		"iptables -t mangle -A PREROUTING -d 169.254.0.0/16 -i " + stale + " -p tcp ! --dport 53 -j DROP").CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for _, port := range []string{"80", "53"} {
		server := onHost("exec " + busybox + " httpd -f -h " + t.TempDir() + " -p " + port)
		if err := server.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = server.Wait() }) // the end of the test's context kills it
		eventually(t, "the server listens", func() bool { return onHost(busybox+" nc 127.0.0.1 "+port).Run() == nil })
	}

	const script = `reach() { if nc -w 2 "$2" "$3" </dev/null; then printf '%s ' "$1"; fi 2>/dev/null; }
		reach metadata 169.254.169.254 80; reach resolver 169.254.169.254 53; reach host "$GATEWAY" 80`
	for _, tt := range []struct {
		guard bool
		want  string
	}{{false, "metadata resolver host"}, {true, "resolver host"}} {
		cfg := newConfig()
		cfg.Host, cfg.GuardMetadata = e2eHost(e.dir), tt.guard
		r := open(t, cfg)
		gateway, err := r.Gateway(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		for _, ownNetwork := range []bool{false, true} {
			got, _ := run(t, r, runtime.Spec{Image: runtimetest.Image, Script: "GATEWAY=" + gateway + "\n" + script, OnAttemptNetwork: ownNetwork})
			if strings.TrimSpace(got) != tt.want {
				t.Errorf("with the guard: %t, on a network of its own: %t, a step reaches %q, want %q", tt.guard, ownNetwork, got, tt.want)
			}
		}
	}
	rules, err := onHost("iptables -t mangle -S PREROUTING").CombinedOutput()
	if err != nil || strings.Contains(string(rules), stale) {
		t.Errorf("the rule of a deleted network remains: %v\n%s", err, rules)
	}
}

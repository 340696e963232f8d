//go:build e2e

package docker_test

import (
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// Reach detects a firewall, whether it rejects or drops incoming packets.
func TestE2EFirewall(t *testing.T) {
	iptables, busybox := needs.Program(t, "iptables"), needs.Program(t, "busybox")
	e := newEngine(t)
	cfg := newConfig()
	cfg.Host = e2eHost(e.dir)
	r := open(t, cfg)
	gateway, err := r.Gateway(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	inside := func(args ...string) *exec.Cmd { // in the engine's network namespace, which its containers see as the host
		return exec.CommandContext(t.Context(), "nsenter", append([]string{"--net", "--target", strconv.Itoa(e.cmd.Process.Pid), "--"}, args...)...)
	}
	server := inside(busybox, "httpd", "-f", "-h", t.TempDir(), "-p", gateway+":7000")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = server.Process.Signal(syscall.SIGKILL)
		_ = server.Wait()
	})
	if out, err := inside("ip", "link", "set", "lo", "up").CombinedOutput(); err != nil { // for the next check
		t.Fatalf("%v\n%s", err, out)
	}
	eventually(t, "the server listens", func() bool { return inside(busybox, "nc", gateway, "7000").Run() == nil })
	for _, tt := range []struct {
		rule string // empty: none
		want bool
	}{{"", true}, {"REJECT", false}, {"DROP", false}} {
		if tt.rule != "" {
			if out, err := inside(iptables, "-I", "INPUT", "-p", "tcp", "-j", tt.rule).CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
		}
		if got, err := r.Reach(t.Context(), gateway+":7000"); got != tt.want || err != nil {
			t.Errorf("with the rule %q a container reaches its host: %v, %v", tt.rule, got, err)
		}
	}
}

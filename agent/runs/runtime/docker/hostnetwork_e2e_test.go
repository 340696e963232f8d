//go:build e2e

package docker_test

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// The engine has a network namespace of its own, which stands for the host's.
func TestE2EConfigureHostNetwork(t *testing.T) {
	iptables := needs.Program(t, "iptables")
	e := newEngine(t)
	cfg := newConfig()
	cfg.Host = e2eHost(e.dir)
	r := open(t, cfg)
	if err := r.ConfigureHostNetwork(t.Context(), "PATH=/usr/sbin:/sbin; iptables-restore -w 10 --noflush <<END\n*nat\n:EXAMPLE - [0:0]\nCOMMIT\nEND\n"); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("nsenter", "--net", "--target", strconv.Itoa(e.cmd.Process.Pid), "--", iptables, "-t", "nat", "-S", "EXAMPLE").CombinedOutput(); err != nil {
		t.Errorf("the host does not have the chain: %v\n%s", err, out)
	}
	if err := r.ConfigureHostNetwork(t.Context(), "echo no such table >&2; exit 3"); err == nil || !strings.Contains(err.Error(), "exit code 3: no such table") {
		t.Errorf("a failing script: %v", err)
	}
}

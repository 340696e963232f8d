package docker

import (
	"context"
	"os"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/shared/ci"
)

// hostPrograms are the directories that the host's shell and iptables need.
var hostPrograms = []string{"/bin", "/sbin", "/usr", "/lib", "/lib64", "/etc/alternatives"}

// xtablesLock serializes iptables-legacy with the engine's own calls.
const xtablesLock = "/run/xtables.lock"

// ConfigureHostNetwork runs a shell script that may change the host's firewall, for an
// agent that is not root. Its container has the host's network and, read-only, its programs.
func (r *Runtime) ConfigureHostNetwork(ctx context.Context, script string) error {
	host := &container.HostConfig{
		NetworkMode: "host", UsernsMode: "host", CapDrop: []string{"ALL"}, CapAdd: []string{"NET_ADMIN", "NET_RAW"},
		Tmpfs: map[string]string{"/tmp": "", "/run": ""},
	}
	for _, dir := range hostPrograms {
		if _, err := os.Stat(dir); err == nil {
			m := bind(dir, dir)
			m.ReadOnly = true
			host.Mounts = append(host.Mounts, m)
		}
	}
	if _, err := os.Stat(xtablesLock); err == nil {
		host.Mounts = append(host.Mounts, bind(xtablesLock, xtablesLock))
	}
	const what = "configure the host's network"
	code, said, err := r.runHelper(ctx, what, nil, &container.Config{User: "0:0", Entrypoint: []string{"/bin/sh", "-c", script}}, host)
	if err == nil && code != 0 {
		err = ci.Errorf(ci.Unavailable, "cannot %s: exit code %d: %s", what, code, said)
	}
	return err
}

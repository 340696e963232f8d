package docker

import (
	"context"
	"fmt"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
)

// StartAnchor starts an idle container that enters the network namespace at a path of the host, in place of any
// container with that name. A step joins it with Spec.NetworkOf, and gets its name server and its hosts
// (NAME:ADDRESS). RemoveUplink removes it. The id is empty if the engine remaps users, whose containers cannot do that.
func (r *Runtime) StartAnchor(ctx context.Context, name, namespace, nameServer string, hosts []string) (id string, pid int, err error) {
	if r.remapped.Load() {
		return "", 0, nil
	}
	const target = "/network"
	id, pid, _, err = r.startIdle(ctx, name, func(cfg *container.Config, host *container.HostConfig) {
		cfg.Hostname = name
		cfg.User = "0"
		cfg.Entrypoint = []string{"/slipway-init", stepinit.AnchorVerb, target}
		host.CapAdd = []string{"SYS_ADMIN"} // for setns, after which the init drops it
		host.SecurityOpt = append(host.SecurityOpt, r.selinuxOptions()...)
		host.Mounts = []mount.Mount{{Type: mount.TypeBind, Source: namespace, Target: target}}
		host.NetworkMode = network.NetworkNone
		host.DNS = []string{nameServer}
		host.ExtraHosts = append(host.ExtraHosts, hosts...)
	})
	if err != nil {
		return "", 0, fmt.Errorf("cannot start the anchor container %s: %w", name, err)
	}
	return id, pid, nil
}

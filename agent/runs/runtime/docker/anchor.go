package docker

import (
	"context"
	"fmt"
	"os"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
)

// anchor is a container of StartAnchor that can serve several steps, because each gets copies of its etcFiles.
type anchor struct {
	name     string
	pid      int
	etcFiles []etcFile
}

// StartAnchor returns an idle container that enters the network namespace at a path of the host. Unless this process has
// already started it, it replaces any container with that name. A step joins it with Spec.NetworkOf, and gets its name server and
// its hosts (NAME:ADDRESS). RemoveUplink removes it. The id is empty if the engine remaps users, whose containers cannot do that.
func (r *Runtime) StartAnchor(ctx context.Context, name, namespace, nameServer string, hosts []string) (id string, pid int, err error) {
	if r.remapped.Load() {
		return "", 0, nil
	}
	id, pid = r.runningAnchor(ctx, name, namespace)
	if id != "" {
		return id, pid, nil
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
	r.trackAnchor(ctx, id, &anchor{name: name, pid: pid})
	return id, pid, nil
}

// trackAnchor reads the files of a new anchor. If that fails, the anchor serves only one step.
func (r *Runtime) trackAnchor(ctx context.Context, id string, a *anchor) {
	c, err := r.api().ContainerInspect(ctx, id)
	if err == nil {
		a.etcFiles, err = readEtcFiles(c)
	}
	if err == nil {
		r.anchors.Store(id, a)
	}
}

// runningAnchor returns the tracked anchor with a name if it is in the namespace, or "". It forgets anchors that have exited.
func (r *Runtime) runningAnchor(ctx context.Context, name, namespace string) (id string, pid int) {
	wanted, err := os.Stat(namespace)
	if err != nil {
		return "", 0
	}
	for key, value := range r.anchors.Range {
		a := value.(*anchor)
		entered, err := os.Stat(fmt.Sprintf("/proc/%d/ns/net", a.pid))
		if err == nil && a.name != name {
			continue
		}
		if err == nil && os.SameFile(entered, wanted) && r.isRunning(ctx, key.(string)) {
			return key.(string), a.pid
		}
		r.anchors.Delete(key)
	}
	return "", 0
}

func (r *Runtime) isRunning(ctx context.Context, id string) bool {
	c, err := r.api().ContainerInspect(ctx, id)
	return err == nil && c.State != nil && c.State.Running
}

package docker

import (
	"context"
	"maps"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runtime"
)

// lostSandbox tells whether a container could not be started for the sandbox that it
// joins: an engine that is restarted takes idle sandboxes along. Engines say that in many
// ways, and where it ends in that very moment they speak of pipes and processes alone.
func (r *Runtime) lostSandbox(ctx context.Context, h runtime.Handle) bool {
	if h.Sandbox == "" {
		return false
	}
	c, err := r.api().ContainerInspect(ctx, h.Sandbox)
	return errdefs.IsNotFound(err) || err == nil && (c.State == nil || !c.State.Running)
}

// detach replaces a container that cannot join its sandbox by one that makes its
// own way to the bridge, and starts that. No code of the step has run yet.
func (r *Runtime) detach(ctx context.Context, h runtime.Handle, id string) error {
	r.cfg.Log.Info("a step's network sandbox is not running; starting the step without it", "attempt", h.Attempt, "sandbox", h.Sandbox)
	gateway, err := r.Gateway(ctx)
	if err != nil {
		return err
	}
	c, err := r.api().ContainerInspect(ctx, id)
	if err != nil {
		return err
	}
	cfg, host := *c.Config, *c.HostConfig
	cfg.Hostname, cfg.Domainname = "", "" // the sandbox's, where it was known
	cfg.Labels = maps.Clone(cfg.Labels)
	delete(cfg.Labels, LabelSandbox)
	host.Mounts = slices.DeleteFunc(slices.Clone(host.Mounts), isNamesFile)
	r.attach(&host, gateway)
	err = r.api().ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: true})
	if err == nil {
		_, err = r.create(ctx, h.Attempt, &cfg, &host)
	}
	if err == nil {
		err = r.api().ContainerStart(ctx, id, container.StartOptions{})
	}
	// It goes; and if it does not run, the idle ones hardly do.
	r.unclaim(r.memo(h.Attempt), false)
	r.sweepBeside()
	return err
}

// attach puts a container on the steps' bridge by itself.
func (r *Runtime) attach(host *container.HostConfig, gateway string) {
	host.NetworkMode = container.NetworkMode(r.cfg.Network)
	host.ExtraHosts = []string{gatewayName + ":" + gateway}
}

// dockerSocket is where the engine's own socket lies.
const dockerSocket = "/var/run/docker.sock"

// knowsItself tells a step that may ask the engine about itself: programs do that
// by the name of their host, which has to be the container's own then.
func knowsItself(s runtime.Spec) bool {
	for _, m := range s.Mounts {
		if m.Target == dockerSocket {
			return true
		}
	}
	return s.DockerSocket
}

package docker

import (
	"context"
	"maps"
	"slices"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// lostSandbox reports whether the container's sandbox is missing or stopped, as after an engine
// restart. It inspects the sandbox because the start error varies between engines, and mentions
// only pipes and processes if the sandbox exits during the start.
func (r *Runtime) lostSandbox(ctx context.Context, h runtime.Handle) bool {
	if h.Sandbox == "" {
		return false
	}
	c, err := r.api().ContainerInspect(ctx, h.Sandbox)
	return errdefs.IsNotFound(err) || err == nil && (c.State == nil || !c.State.Running)
}

// recreateWithoutSandbox replaces a container that cannot join its sandbox with one attached
// directly to the bridge, and starts it. No user code has run yet.
func (r *Runtime) recreateWithoutSandbox(ctx context.Context, h runtime.Handle, id string) error {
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
	cfg.Hostname, cfg.Domainname = "", "" // they may be the sandbox's
	cfg.Labels = maps.Clone(cfg.Labels)
	delete(cfg.Labels, LabelSandbox)
	host.Mounts = slices.DeleteFunc(slices.Clone(host.Mounts), isEtcFileMount)
	r.attachToBridge(&host, gateway)
	err = r.api().ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: true})
	if err == nil {
		err = r.createReplacement(ctx, h.Attempt, &cfg, &host)
	}
	if err == nil {
		err = r.api().ContainerStart(ctx, id, container.StartOptions{})
	}
	// Discard the sandbox and sweep: the idle ones have probably stopped too.
	r.unclaimSandbox(r.stateOf(h.Attempt), false)
	r.sweepInBackground()
	return err
}

// attachToBridge configures a container to use the steps' bridge without a sandbox.
func (r *Runtime) attachToBridge(host *container.HostConfig, gateway string) {
	host.NetworkMode = container.NetworkMode(r.cfg.Network)
	host.ExtraHosts = []string{gatewayName + ":" + gateway}
}

// dockerSocket is the standard path of the engine's socket.
const dockerSocket = "/var/run/docker.sock"

// mayInspectSelf reports whether a step can ask the engine about its own container. Tools do that
// by hostname, so the step must not inherit a sandbox's hostname.
func mayInspectSelf(s runtime.Spec) bool {
	for _, m := range s.Mounts {
		if m.Target == dockerSocket {
			return true
		}
	}
	return s.DockerSocket
}

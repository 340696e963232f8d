package docker

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/shared/ci"
)

// labelUplink marks the container whose network a private engine uses.
const labelUplink = "io.slipway.uplink"

// StartUplink starts an idle container on the steps' network, in place of any with that name. A
// private engine routes its traffic through the container's network namespace.
func (r *Runtime) StartUplink(ctx context.Context, name string) (id string, pid int, gateway netip.Addr, err error) {
	id, pid, gateway, err = r.startIdle(ctx, name, func(*container.Config, *container.HostConfig) {})
	if err != nil {
		return "", 0, gateway, fmt.Errorf("cannot start the uplink container %s: %w", name, err)
	}
	return id, pid, gateway, nil
}

// adjustment changes the settings of a sandbox.
type adjustment func(*container.Config, *container.HostConfig)

func (r *Runtime) startIdle(ctx context.Context, name string, adjust adjustment) (id string, pid int, gateway netip.Addr, err error) {
	// A second try recreates an image or network that was deleted since the first use.
	for range 2 {
		if id, pid, gateway, err = r.startIdleOnce(ctx, name, adjust); err == nil {
			return id, pid, gateway, nil
		}
		r.forgetNetwork()
		r.forgetSandboxImage()
	}
	return "", 0, gateway, err
}

func (r *Runtime) startIdleOnce(ctx context.Context, name string, adjust adjustment) (id string, pid int, gateway netip.Addr, err error) {
	if r.initPath() == "" {
		return "", 0, gateway, ci.Errorf(ci.Unavailable, "the engine cannot run slipway-init")
	}
	address, err := r.Gateway(ctx)
	if err != nil {
		return "", 0, gateway, err
	}
	image, err := r.sandboxImage(ctx)
	if err = errors.Join(err, r.removeContainer(ctx, name)); err != nil {
		return "", 0, gateway, err
	}
	cfg, host := r.sandboxConfig(name, image, address)
	delete(cfg.Labels, LabelSandbox)
	cfg.Labels[labelUplink] = name
	host.AutoRemove = true // after a reboot, too
	adjust(cfg, host)
	long, cancel := linger(ctx)
	defer cancel()
	made, err := r.api().ContainerCreate(long, cfg, host, nil, nil, name)
	if err != nil {
		return "", 0, gateway, err
	}
	if err := r.api().ContainerStart(long, made.ID, container.StartOptions{}); err != nil {
		return "", 0, gateway, err
	}
	c, err := r.api().ContainerInspect(long, made.ID)
	if err != nil {
		return "", 0, gateway, err
	}
	gateway, err = netip.ParseAddr(address)
	return made.ID, c.State.Pid, gateway, err
}

// RemoveUplink removes a container of StartUplink. One that does not exist is no error.
func (r *Runtime) RemoveUplink(ctx context.Context, name string) error {
	return r.removeContainer(ctx, name)
}

// ContainerName returns the name of an attempt's own container.
func ContainerName(id ci.AttemptID) string { return containerName(id) }

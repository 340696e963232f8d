package docker

import (
	"context"
	"fmt"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"
	"github.com/docker/docker/api/types/volume"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

// maxInUseTries limits the tries to remove a network or volume that is in use. A later sweep retries it.
const maxInUseTries = 8

// children are the Docker objects that a step has created through its Docker socket.
type children struct {
	containers []container.Summary
	networks   []network.Summary
	volumes    []*volume.Volume
	services   []swarmChild
	files      []swarmChild // secrets and configs
}

func (c *children) count() int {
	return len(c.containers) + len(c.networks) + len(c.volumes) + len(c.services) + len(c.files)
}

// listChildren lists this agent's objects that match label: LabelAttempt for all attempts, or
// LabelAttempt=ID for one. The result includes the steps' own containers.
func (r *Runtime) listChildren(ctx context.Context, label string) (children, error) {
	var c children
	var err error
	if c.containers, err = r.api().ContainerList(ctx, container.ListOptions{All: true, Filters: r.agentFilter(label)}); err != nil {
		return c, fmt.Errorf("cannot list the containers of this agent: %w", err)
	}
	if c.networks, err = r.api().NetworkList(ctx, network.ListOptions{Filters: r.agentFilter(label)}); err != nil {
		return c, fmt.Errorf("cannot list the networks of this agent: %w", err)
	}
	volumes, err := r.api().VolumeList(ctx, volume.ListOptions{Filters: r.agentFilter(label)})
	if err != nil {
		return c, fmt.Errorf("cannot list the volumes of this agent: %w", err)
	}
	c.volumes = volumes.Volumes
	err = r.listSwarm(ctx, label, &c)
	return c, err
}

// removeChildren removes an attempt's children. It repeats until it finds none, because an object
// requested just before the socket closed may appear late. Objects that stay in use are left to the
// supervisor's sweep, which finds them through List.
func (r *Runtime) removeChildren(ctx context.Context, id ci.AttemptID) error {
	pause := engineBackoff()
	for try := 1; ; try++ {
		found, err := r.listChildren(ctx, LabelAttempt+"="+string(id))
		if err == nil && found.count() == 0 {
			return nil
		}
		if err == nil {
			err = r.removeFound(ctx, found)
		}
		switch {
		case err == nil:
			continue
		case inUse(err) && try >= maxInUseTries:
			r.cfg.Log.Warn("a Docker object that a step created is still in use; its removal is retried later", "attempt", id, "error", err)
			return nil
		case !isUnavailable(ctx, err) && !inUse(err):
			return err
		}
		if werr := pause.Sleep(ctx); werr != nil {
			return fmt.Errorf("cannot remove the Docker objects that attempt %s created: %w", id, err)
		}
	}
}

// inUse reports whether the engine refused a removal because it considers the object in use. The
// engine sometimes miscounts a network's endpoints, and then keeps an empty network until it
// restarts (https://github.com/moby/moby/issues/42119).
func inUse(err error) bool {
	return errdefs.IsConflict(err) || errdefs.IsPermissionDenied(err) && strings.Contains(err.Error(), "has active endpoints") ||
		strings.Contains(err.Error(), "is in use by") // a swarm reports this with several error kinds
}

// removeFound removes swarm services first, because they would recreate their containers.
// Containers come next, because they use the remaining objects.
func (r *Runtime) removeFound(ctx context.Context, c children) error {
	var g errgroup.Group
	g.SetLimit(maxConcurrentRemovals)
	for _, s := range c.services {
		g.Go(func() error { return removeSwarm(ctx, s) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, child := range c.containers {
		g.Go(func() error { return r.removeContainer(ctx, child.ID) })
	}
	if err := g.Wait(); err != nil {
		return err
	}
	for _, n := range c.networks {
		g.Go(func() error { return r.removeChildNetwork(ctx, n.ID) })
	}
	for _, f := range c.files {
		g.Go(func() error { return r.removeSwarmFile(ctx, f) })
	}
	for _, v := range c.volumes {
		g.Go(func() error {
			err := r.api().VolumeRemove(ctx, v.Name, true)
			if err == nil || errdefs.IsNotFound(err) {
				return nil
			}
			return fmt.Errorf("cannot remove volume %s: %w", v.Name, err)
		})
	}
	return g.Wait()
}

// removeChildNetwork removes a network that a step created. It fails if an unrelated running
// container is attached.
func (r *Runtime) removeChildNetwork(ctx context.Context, id string) error {
	err := r.api().NetworkRemove(ctx, id)
	if err == nil || errdefs.IsNotFound(err) {
		return nil
	}
	n, inspectErr := r.api().NetworkInspect(ctx, id, network.InspectOptions{})
	if inspectErr == nil {
		for endpoint := range n.Containers {
			if !r.isForeignEndpoint(ctx, endpoint) {
				_ = r.api().NetworkDisconnect(ctx, id, endpoint, true) // the removal below reports a failure
			}
		}
		err = r.api().NetworkRemove(ctx, id)
	}
	if err == nil || errdefs.IsNotFound(err) {
		return nil
	}
	return fmt.Errorf("cannot remove network %s: %w", id, err)
}

// isForeignEndpoint reports whether a container on a finished step's network is running and belongs
// to another step or a user. The step's own containers are already removed, and sandboxes do not
// count.
func (r *Runtime) isForeignEndpoint(ctx context.Context, id string) bool {
	c, err := r.api().ContainerInspect(ctx, id)
	if err != nil {
		return !errdefs.IsNotFound(err)
	}
	if c.Config == nil || c.State == nil || !c.State.Running {
		return false
	}
	return c.Config.Labels[LabelSandbox] == "" || c.Config.Labels[LabelAttempt] != ""
}

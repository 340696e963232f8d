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

// stuckTries is how often a network or volume that somebody else uses is tried
// before it is left to a later sweep.
const stuckTries = 8

// children are what a step made through its Docker socket and is still there.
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

// listChildren lists what carries a label of an attempt: LabelAttempt for all
// attempts, or with =id for one. The attempts' own containers are among them.
func (r *Runtime) listChildren(ctx context.Context, label string) (children, error) {
	var c children
	var err error
	if c.containers, err = r.api().ContainerList(ctx, container.ListOptions{All: true, Filters: r.mine(label)}); err != nil {
		return c, fmt.Errorf("cannot list the containers of this agent: %w", err)
	}
	if c.networks, err = r.api().NetworkList(ctx, network.ListOptions{Filters: r.mine(label)}); err != nil {
		return c, fmt.Errorf("cannot list the networks of this agent: %w", err)
	}
	volumes, err := r.api().VolumeList(ctx, volume.ListOptions{Filters: r.mine(label)})
	if err != nil {
		return c, fmt.Errorf("cannot list the volumes of this agent: %w", err)
	}
	c.volumes = volumes.Volumes
	err = r.listSwarm(ctx, label, &c)
	return c, err
}

// removeChildren removes what a step made through its socket, again until nothing
// is found: what the step asked for just before its socket was closed may appear
// later. What others use stays, for Sweep.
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
		case inUse(err) && try >= stuckTries:
			r.cfg.Log.Warn("a Docker object that a step created is still in use; its removal is retried later", "attempt", id, "error", err)
			return nil
		case !away(ctx, err) && !inUse(err):
			return err
		}
		if werr := pause.Sleep(ctx); werr != nil {
			return fmt.Errorf("cannot remove the Docker objects that attempt %s created: %w", id, err)
		}
	}
}

// inUse tells whether the engine keeps something since somebody uses it, or since it
// believes so: it miscounts who is on a network now and then, and then keeps an empty
// one until it is restarted (https://github.com/moby/moby/issues/42119).
func inUse(err error) bool {
	return errdefs.IsConflict(err) || errdefs.IsPermissionDenied(err) && strings.Contains(err.Error(), "has active endpoints") ||
		strings.Contains(err.Error(), "is in use by") // a swarm has several kinds for it
}

// removeFound removes services first, which would make their containers anew, and then
// containers, since they hold the others.
func (r *Runtime) removeFound(ctx context.Context, c children) error {
	var g errgroup.Group
	g.SetLimit(removals)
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
		g.Go(func() error { return r.removeNetworkOf(ctx, n.ID) })
	}
	for _, f := range c.files {
		g.Go(func() error { return r.removeFile(ctx, f) })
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

// removeNetworkOf removes a network that a step made, unless somebody else's container uses it.
func (r *Runtime) removeNetworkOf(ctx context.Context, id string) error {
	err := r.api().NetworkRemove(ctx, id)
	if err == nil || errdefs.IsNotFound(err) {
		return nil
	}
	n, inspectErr := r.api().NetworkInspect(ctx, id, network.InspectOptions{})
	if inspectErr == nil {
		for endpoint := range n.Containers {
			if !r.others(ctx, endpoint) {
				_ = r.api().NetworkDisconnect(ctx, id, endpoint, true) // the next removal tells
			}
		}
		err = r.api().NetworkRemove(ctx, id)
	}
	if err == nil || errdefs.IsNotFound(err) {
		return nil
	}
	return fmt.Errorf("cannot remove network %s: %w", id, err)
}

// others tells whether a container on the network of a step that is over is another step's, or
// a person's, and runs. The step's own are gone by now, and a sandbox is nobody's.
func (r *Runtime) others(ctx context.Context, id string) bool {
	c, err := r.api().ContainerInspect(ctx, id)
	if err != nil {
		return !errdefs.IsNotFound(err)
	}
	if c.Config == nil || c.State == nil || !c.State.Running {
		return false
	}
	return c.Config.Labels[LabelSandbox] == "" || c.Config.Labels[LabelAttempt] != ""
}

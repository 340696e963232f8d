package docker

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"github.com/docker/docker/api/types/swarm"
	"github.com/docker/docker/client"
)

// swarmChild is a service, secret or config of a swarm.
type swarmChild struct {
	kind, id string
	labels   map[string]string
	remove   func(ctx context.Context, id string) error
	relabel  func(ctx context.Context, labels map[string]string) error // nil for services
}

// detectSwarm records whether the engine is a swarm manager, which can change at any time. Remove
// uses the cached result, so that steps on other engines need no extra request.
func (r *Runtime) detectSwarm(ctx context.Context) error {
	info, err := r.api().Info(ctx)
	if err != nil {
		return fmt.Errorf("cannot ask the Docker engine whether it manages a swarm: %w", err)
	}
	r.swarmManager.Store(info.Swarm.ControlAvailable)
	return nil
}

// listSwarm adds the swarm's objects to c. A swarm that fails, for example without a leader, must
// not block an attempt, so its objects are left to later sweeps.
func (r *Runtime) listSwarm(ctx context.Context, label string, c *children) error {
	if !r.swarmManager.Load() {
		return nil
	}
	err := r.querySwarm(ctx, r.agentFilter(label), c)
	if err == nil || ctx.Err() != nil || client.IsErrConnectionFailed(err) {
		return err
	}
	r.cfg.Log.Warn("cannot remove the swarm objects that steps created for now", "error", err)
	r.swarmManager.Store(false)
	return nil
}

func (r *Runtime) querySwarm(ctx context.Context, filter filters.Args, c *children) error {
	services, err := r.api().ServiceList(ctx, swarm.ServiceListOptions{Filters: filter})
	if err != nil {
		return fmt.Errorf("cannot list the services of this agent: %w", err)
	}
	for _, s := range services {
		c.services = append(c.services, swarmChild{"service", s.ID, s.Spec.Labels, r.removeService, nil})
	}
	secrets, err := r.api().SecretList(ctx, swarm.SecretListOptions{Filters: filter})
	if err != nil {
		return fmt.Errorf("cannot list the secrets of this agent: %w", err)
	}
	for _, s := range secrets {
		c.files = append(c.files, swarmChild{"secret", s.ID, s.Spec.Labels, r.api().SecretRemove, func(ctx context.Context, labels map[string]string) error {
			s.Spec.Labels = labels
			return r.api().SecretUpdate(ctx, s.ID, s.Version, s.Spec)
		}})
	}
	configs, err := r.api().ConfigList(ctx, swarm.ConfigListOptions{Filters: filter})
	if err != nil {
		return fmt.Errorf("cannot list the configs of this agent: %w", err)
	}
	for _, f := range configs {
		c.files = append(c.files, swarmChild{"config", f.ID, f.Spec.Labels, r.api().ConfigRemove, func(ctx context.Context, labels map[string]string) error {
			f.Spec.Labels = labels
			return r.api().ConfigUpdate(ctx, f.ID, f.Version, f.Spec)
		}})
	}
	return nil
}

// removeSwarm removes a swarm object. A missing one is not an error.
func removeSwarm(ctx context.Context, c swarmChild) error {
	err := c.remove(ctx, c.id)
	if err == nil || errdefs.IsNotFound(err) {
		return nil
	}
	return fmt.Errorf("cannot remove %s %s: %w", c.kind, c.id, err)
}

// removeSwarmFile removes a secret or config. If an unrelated service uses it, it loses Slipway's
// labels and stays permanently. Otherwise a sweep would delete it after that service's next update,
// and break the rollback.
func (r *Runtime) removeSwarmFile(ctx context.Context, f swarmChild) error {
	err := removeSwarm(ctx, f)
	if err == nil || !inUse(err) {
		return err
	}
	late, listErr := r.api().ServiceList(ctx, swarm.ServiceListOptions{Filters: r.agentFilter(LabelAttempt + "=" + f.labels[LabelAttempt])})
	if listErr != nil || len(late) > 0 {
		return errors.Join(err, listErr) // the next try removes the step's own service first
	}
	r.cfg.Log.Info("keeping an object that a step created, because another service uses it", "attempt", f.labels[LabelAttempt], "error", err)
	remaining := maps.Clone(f.labels)
	maps.DeleteFunc(remaining, func(k, _ string) bool { return strings.HasPrefix(k, "io.slipway.") })
	if err := f.relabel(ctx, remaining); err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("cannot leave %s %s to the service that uses it: %w", f.kind, f.id, err)
	}
	return nil
}

// removeService removes a swarm service and its containers on this host. The swarm would leave them
// running for their grace period, holding networks and volumes.
func (r *Runtime) removeService(ctx context.Context, id string) error {
	if err := r.api().ServiceRemove(ctx, id); err != nil {
		return err
	}
	tasks, err := r.api().ContainerList(ctx, container.ListOptions{All: true, Filters: filters.NewArgs(filters.Arg("label", "com.docker.swarm.service.id="+id))})
	for _, c := range tasks {
		err = errors.Join(err, r.removeContainer(ctx, c.ID))
	}
	return err
}

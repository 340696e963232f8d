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
	relabel  func(ctx context.Context, labels map[string]string) error // not of services
}

// meetSwarm asks whether the engine manages a swarm, which may change at any time. Steps
// go by the last answer: most engines manage none, and that shall cost them no call.
func (r *Runtime) meetSwarm(ctx context.Context) error {
	info, err := r.api().Info(ctx)
	if err != nil {
		return fmt.Errorf("cannot ask the Docker engine whether it manages a swarm: %w", err)
	}
	r.manager.Store(info.Swarm.ControlAvailable)
	return nil
}

// listSwarm adds what there is in the swarm. One that gives no answer, for it has no leader,
// holds up no attempt: what it has is left to later sweeps.
func (r *Runtime) listSwarm(ctx context.Context, label string, c *children) error {
	if !r.manager.Load() {
		return nil
	}
	err := r.askSwarm(ctx, r.mine(label), c)
	if err == nil || ctx.Err() != nil || client.IsErrConnectionFailed(err) {
		return err
	}
	r.cfg.Log.Warn("cannot remove the swarm objects that steps created for now", "error", err)
	r.manager.Store(false)
	return nil
}

func (r *Runtime) askSwarm(ctx context.Context, mine filters.Args, c *children) error {
	services, err := r.api().ServiceList(ctx, swarm.ServiceListOptions{Filters: mine})
	if err != nil {
		return fmt.Errorf("cannot list the services of this agent: %w", err)
	}
	for _, s := range services {
		c.services = append(c.services, swarmChild{"service", s.ID, s.Spec.Labels, r.removeService, nil})
	}
	secrets, err := r.api().SecretList(ctx, swarm.SecretListOptions{Filters: mine})
	if err != nil {
		return fmt.Errorf("cannot list the secrets of this agent: %w", err)
	}
	for _, s := range secrets {
		c.files = append(c.files, swarmChild{"secret", s.ID, s.Spec.Labels, r.api().SecretRemove, func(ctx context.Context, labels map[string]string) error {
			s.Spec.Labels = labels
			return r.api().SecretUpdate(ctx, s.ID, s.Version, s.Spec)
		}})
	}
	configs, err := r.api().ConfigList(ctx, swarm.ConfigListOptions{Filters: mine})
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

// removeSwarm removes one of them.
func removeSwarm(ctx context.Context, c swarmChild) error {
	err := c.remove(ctx, c.id)
	if err == nil || errdefs.IsNotFound(err) {
		return nil
	}
	return fmt.Errorf("cannot remove %s %s: %w", c.kind, c.id, err)
}

// removeFile removes a secret or config. One that a service of somebody else uses is left to
// him for good: the swarm would let it go once that service has moved on, whose rollback needs it.
func (r *Runtime) removeFile(ctx context.Context, f swarmChild) error {
	err := removeSwarm(ctx, f)
	if err == nil || !inUse(err) {
		return err
	}
	late, listErr := r.api().ServiceList(ctx, swarm.ServiceListOptions{Filters: r.mine(LabelAttempt + "=" + f.labels[LabelAttempt])})
	if listErr != nil || len(late) > 0 {
		return errors.Join(err, listErr) // the next try removes the step's own service first
	}
	r.cfg.Log.Info("keeping an object that a step created, because another service uses it", "attempt", f.labels[LabelAttempt], "error", err)
	theirs := maps.Clone(f.labels)
	maps.DeleteFunc(theirs, func(k, _ string) bool { return strings.HasPrefix(k, "io.slipway.") })
	if err := f.relabel(ctx, theirs); err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("cannot leave %s %s to the service that uses it: %w", f.kind, f.id, err)
	}
	return nil
}

// removeService removes the service's containers, too, of those that run here: the swarm
// would let them go on for their grace, and they hold networks and volumes.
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

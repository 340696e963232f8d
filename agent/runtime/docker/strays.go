package docker

import (
	"context"
	"errors"
	"fmt"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"

	"github.com/slipway-ci/slipway/shared/ci"
)

// strays are the attempts of stopped containers without our labels, by the containers' ids;
// empty for somebody else's. A classic build makes such containers and removes them, unless
// the engine dies meanwhile. Only their control group tells whose they are, and only an
// inspection tells that.
type strays map[string]ci.AttemptID

// findStrays looks at the containers that were not there when it last did so.
func (r *Runtime) findStrays(ctx context.Context) (strays, error) {
	budget := r.budget.Load()
	if budget == nil {
		return nil, nil
	}
	stopped := filters.NewArgs()
	for _, state := range []string{container.StateCreated, container.StateExited, container.StateDead} {
		stopped.Add("status", state)
	}
	all, err := r.api().ContainerList(ctx, container.ListOptions{All: true, Filters: stopped})
	if err != nil {
		return nil, fmt.Errorf("cannot list the containers that builds have left: %w", err)
	}
	before, now := r.strays.Load(), strays{}
	for _, c := range all {
		if c.Labels[LabelAttempt] != "" {
			continue
		}
		if before != nil {
			if id, known := (*before)[c.ID]; known {
				now[c.ID] = id
				continue
			}
		}
		switch found, err := r.api().ContainerInspect(ctx, c.ID); {
		case err == nil && found.HostConfig != nil:
			now[c.ID] = budget.Attempt(found.HostConfig.CgroupParent)
		case ctx.Err() != nil:
			return nil, fmt.Errorf("cannot determine the owner of container %s: %w", c.ID, err)
		case err != nil && !errdefs.IsNotFound(err): // a broken one must not keep the others
			r.cfg.Log.Warn("cannot determine a container's owner; keeping the container", "container", c.ID, "error", err)
			now[c.ID] = ""
		}
	}
	r.strays.Store(&now)
	return now, nil
}

// removeStrays removes those of an attempt that List has found.
func (r *Runtime) removeStrays(ctx context.Context, id ci.AttemptID) error {
	found := r.strays.Load()
	if found == nil {
		return nil
	}
	var err error
	for c, of := range *found {
		if of == id {
			err = errors.Join(err, r.removeContainer(ctx, c))
		}
	}
	return err
}

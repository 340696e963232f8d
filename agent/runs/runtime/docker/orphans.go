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

// orphans maps the IDs of stopped containers without an attempt label to their attempts, or to ""
// for unrelated containers. The classic builder leaves such containers if the engine dies during a
// build. Only their cgroup identifies the attempt, and reading it takes an inspection.
type orphans map[string]ci.AttemptID

// findOrphans updates r.orphans. It inspects only containers that are new since the last call.
func (r *Runtime) findOrphans(ctx context.Context) (orphans, error) {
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
	before, now := r.orphans.Load(), orphans{}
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
		case err != nil && !errdefs.IsNotFound(err): // one broken container must not block the others
			r.cfg.Log.Warn("cannot determine a container's owner; keeping the container", "container", c.ID, "error", err)
			now[c.ID] = ""
		}
	}
	r.orphans.Store(&now)
	return now, nil
}

// removeOrphans removes the attempt's orphans that List has found.
func (r *Runtime) removeOrphans(ctx context.Context, id ci.AttemptID) error {
	found := r.orphans.Load()
	if found == nil {
		return nil
	}
	var err error
	for c, owner := range *found {
		if owner == id {
			err = errors.Join(err, r.removeContainer(ctx, c))
		}
	}
	return err
}

package docker

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/filters"
	"golang.org/x/sync/errgroup"
)

// maxConcurrentRemovals limits the parallel requests of one clean-up.
const maxConcurrentRemovals = 4

// agentFilter matches the objects of this cluster and agent that have all the given labels.
func (r *Runtime) agentFilter(labels ...string) filters.Args {
	args := filters.NewArgs(filters.Arg("label", LabelCluster+"="+r.cfg.Cluster), filters.Arg("label", LabelAgent+"="+string(r.cfg.Agent)))
	for _, l := range labels {
		args.Add("label", l)
	}
	return args
}

// Sweep removes sandboxes that an earlier agent process left and idle ones that have stopped, then
// refills the pool. It keeps those that a step's container has joined.
func (r *Runtime) Sweep(ctx context.Context) error {
	defer r.maintainPool()
	r.probes.Prune()
	if err := r.checkAPIVersion(ctx); err != nil {
		return err
	}
	r.guardMetadata(ctx)
	all, err := r.api().ContainerList(ctx, container.ListOptions{All: true, Filters: r.agentFilter(LabelSandbox)})
	if err != nil {
		return fmt.Errorf("cannot list the network sandboxes of this agent: %w", err)
	}
	joined, dead, found := map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, c := range all {
		switch name := c.Labels[LabelSandbox]; {
		case !strings.HasPrefix(name, sandboxPrefix):
		case !hasName(c, name):
			joined[name] = true
		default:
			found[name] = true
			dead[name] = c.State != container.StateRunning
		}
	}
	r.pool.mu.Lock()
	r.pool.prune(dead)
	for name := range found {
		if joined[name] || r.pool.tracked[name] != nil {
			delete(found, name)
		}
	}
	r.pool.mu.Unlock()
	if len(found) > 0 {
		r.cfg.Log.Debug("removing unused network sandboxes", "sandboxes", len(found))
	}
	var g errgroup.Group
	g.SetLimit(maxConcurrentRemovals)
	for name := range found {
		g.Go(func() error { return r.removeContainer(ctx, name) })
	}
	return g.Wait()
}

// sweepInBackground starts a Sweep and logs its error.
func (r *Runtime) sweepInBackground() {
	r.tasks.Go("sweep", func(ctx context.Context) {
		if err := r.Sweep(ctx); err != nil {
			r.cfg.Log.Warn("cannot clean up the network sandboxes", "error", err)
		}
	})
}

func hasName(c container.Summary, name string) bool {
	for _, n := range c.Names {
		if n == "/"+name {
			return true
		}
	}
	return false
}

// removalTimeout bounds one removal, so that a container with an unkillable process or a busy mount
// does not block the others.
const removalTimeout = time.Minute

// removeContainer kills and deletes a container with its anonymous volumes, and
// returns once it is gone.
func (r *Runtime) removeContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, removalTimeout)
	defer cancel()
	for pause := engineBackoff(); ; {
		err := r.api().ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: true})
		if err == nil || errdefs.IsNotFound(err) {
			return nil
		}
		// A conflict means that a removal is already in progress.
		if !isUnavailable(ctx, err) && !errdefs.IsConflict(err) {
			return fmt.Errorf("cannot remove container %s: %w", id, err)
		}
		if werr := pause.Sleep(ctx); werr != nil {
			return fmt.Errorf("cannot remove container %s: %w", id, errors.Join(err, werr))
		}
	}
}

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

// removals are how many things are asked of the engine to be removed at once.
const removals = 4

// mine filters what belongs to this cluster and agent, and has the labels.
func (r *Runtime) mine(labels ...string) filters.Args {
	args := filters.NewArgs(filters.Arg("label", LabelCluster+"="+r.cfg.Cluster), filters.Arg("label", LabelAgent+"="+string(r.cfg.Agent)))
	for _, l := range labels {
		args.Add("label", l)
	}
	return args
}

// Sweep removes the network sandboxes that nobody holds: those that an earlier
// process of this agent left, and idle ones that do not run any more. One that a
// step's container joins goes with its attempt. Then it sees to the pool.
func (r *Runtime) Sweep(ctx context.Context) error {
	defer r.tend()
	if err := r.meet(ctx); err != nil {
		return err
	}
	all, err := r.api().ContainerList(ctx, container.ListOptions{All: true, Filters: r.mine(LabelSandbox)})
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
	r.pool.settle(dead)
	for name := range found {
		if joined[name] || r.pool.ours[name] != nil {
			delete(found, name)
		}
	}
	r.pool.mu.Unlock()
	if len(found) > 0 {
		r.cfg.Log.Debug("removing unused network sandboxes", "sandboxes", len(found))
	}
	var g errgroup.Group
	g.SetLimit(removals)
	for name := range found {
		g.Go(func() error { return r.removeContainer(ctx, name) })
	}
	return g.Wait()
}

// sweepBeside sweeps while the caller goes on.
func (r *Runtime) sweepBeside() {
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

// removal bounds how long one removal is tried: what the engine cannot remove, for a
// process that no signal reaches or a mount that somebody holds, must not keep others.
const removal = time.Minute

// removeContainer kills and deletes a container with its anonymous volumes, and
// returns once it is gone.
func (r *Runtime) removeContainer(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, removal)
	defer cancel()
	for pause := engineBackoff(); ; {
		err := r.api().ContainerRemove(ctx, id, container.RemoveOptions{Force: true, RemoveVolumes: true})
		if err == nil || errdefs.IsNotFound(err) {
			return nil
		}
		// A conflict is a removal that is under way already.
		if !away(ctx, err) && !errdefs.IsConflict(err) {
			return fmt.Errorf("cannot remove container %s: %w", id, err)
		}
		if werr := pause.Sleep(ctx); werr != nil {
			return fmt.Errorf("cannot remove container %s: %w", id, errors.Join(err, werr))
		}
	}
}

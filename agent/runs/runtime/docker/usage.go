package docker

import (
	"context"
	"fmt"

	"github.com/docker/docker/api/types/container"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/cgroup"
	"github.com/slipway-ci/slipway/shared/ci"
)

var _ runtime.Runtime = (*Runtime)(nil)

// Sample reads the container's cgroups directly, after one inspection to locate them. Each request
// to the engine's statistics API would take a second.
func (r *Runtime) Sample(ctx context.Context, h runtime.Handle) (ci.Usage, error) {
	m := r.stateOf(h.Attempt)
	if g := m.group.Load(); g != nil {
		return g.Usage()
	}
	id, err := containerRef(h)
	if err != nil {
		return ci.Usage{}, err
	}
	c, err := r.api().ContainerInspect(ctx, id)
	if err != nil {
		return ci.Usage{}, fmt.Errorf("cannot find the control groups of attempt %s: %w", h.Attempt, err)
	}
	if c.State == nil || !c.State.Running || c.State.Pid == 0 {
		return ci.Usage{}, ci.Errorf(ci.NotFound, "attempt %s is not running", h.Attempt)
	}
	g, err := cgroup.Of(c.State.Pid, c.ID)
	if err != nil {
		return ci.Usage{}, err // the engine may be on another host
	}
	if h.DockerSocket && r.budget.Load() != nil {
		g = g.Parent() // include the containers that the step starts
	}
	m.group.Store(&g)
	return g.Usage()
}

var _ runtime.Containers = (*Runtime)(nil)

// Written sums up the writable layers of the step's container, its services, and the
// containers that it has started through its Docker socket.
func (r *Runtime) Written(ctx context.Context, h runtime.Handle) (sum int64, _ error) {
	ofAttempt := r.agentFilter(LabelAttempt + "=" + string(h.Attempt))
	list, err := r.api().ContainerList(ctx, container.ListOptions{All: true, Size: true, Filters: ofAttempt})
	if err != nil {
		return 0, fmt.Errorf("cannot measure the containers of attempt %s: %w", h.Attempt, err)
	}
	for _, c := range list {
		sum += c.SizeRw
	}
	return sum, nil
}

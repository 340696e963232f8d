package docker

import (
	"context"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/cgroup"
	"github.com/slipway-ci/slipway/shared/ci"
)

// openBudgets enables budgets: cgroups in which a step shares its limits with the containers that
// it starts through its Docker socket. Remote and rootless engines use other cgroups than the
// agent, and get none.
func (r *Runtime) openBudgets(ctx context.Context, info Info) {
	if info.Rootless || !strings.HasPrefix(r.api().DaemonHost(), "unix://") {
		r.cfg.Log.Debug("containers started through a step's Docker socket do not count towards the step's resource limits", "driver", info.Driver)
		return
	}
	b, err := cgroup.OpenBudgets(ctx, info.Driver, r.cfg.Cluster+"/"+string(r.cfg.Agent))
	if err != nil {
		r.cfg.Log.Debug("containers started through a step's Docker socket do not count towards the step's resource limits", "error", err)
		return
	}
	r.budget.Store(b)
}

// CgroupParent returns the cgroup for all containers of an attempt with a Docker socket, or "" if
// budgets are unavailable. Call Ping first.
func (r *Runtime) CgroupParent(id ci.AttemptID) string {
	if b := r.budget.Load(); b != nil {
		return b.Parent(id)
	}
	return ""
}

// createBudget creates the cgroup of a step with a Docker socket.
func (r *Runtime) createBudget(ctx context.Context, s runtime.Spec) error {
	b := r.budget.Load()
	if b == nil || !s.DockerSocket {
		return nil
	}
	return b.Make(ctx, s.Attempt, s.Resources, initThreads)
}

// removeBudget deletes that cgroup. Its containers must already be removed.
func (r *Runtime) removeBudget(ctx context.Context, h runtime.Handle) error {
	b := r.budget.Load()
	if b == nil || !h.DockerSocket {
		return nil
	}
	return b.Remove(ctx, h.Attempt)
}

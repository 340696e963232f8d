package docker

import (
	"context"
	"strings"

	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/agent/runtime/cgroup"
	"github.com/slipway-ci/slipway/shared/ci"
)

// openBudgets finds out whether a step with a Docker socket can share its limits
// with what it starts there. An engine elsewhere, or of a user, has other groups than this host.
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

// CgroupParent is the control group for all containers of an attempt that has a
// Docker socket; empty where there is none. It is known after Ping.
func (r *Runtime) CgroupParent(id ci.AttemptID) string {
	if b := r.budget.Load(); b != nil {
		return b.Parent(id)
	}
	return ""
}

// grant makes the control group of a step with a Docker socket.
func (r *Runtime) grant(ctx context.Context, s runtime.Spec) error {
	b := r.budget.Load()
	if b == nil || !s.DockerSocket {
		return nil
	}
	return b.Make(ctx, s.Attempt, s.Resources, initThreads)
}

// revoke deletes the control group; no container is left by then.
func (r *Runtime) revoke(ctx context.Context, h runtime.Handle) error {
	b := r.budget.Load()
	if b == nil || !h.DockerSocket {
		return nil
	}
	return b.Remove(ctx, h.Attempt)
}

package agent

import (
	"context"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
)

func (o orderHandler) resolveImage(ctx context.Context, q orders.ImageQuery) (digest string, err error) {
	if o.runtimes.engine == nil {
		return "", ci.Errorf(ci.Unsupported, "the agent has no Docker engine")
	}
	return o.runtimes.engine.Identify(ctx, runtime.Spec{
		Tenant: q.Tenant, Image: q.Image, Pull: q.Pull, Restricted: q.Restricted, Fork: q.Fork,
		Registries: q.Registries, Registry: o.tenantRegistry(q.Tenant),
	}, q.InRun)
}

package agent

import (
	"context"
	"encoding/json"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/imagequery"
)

// resolveImage answers an imagequery.Order.
func (o orders) resolveImage(ctx context.Context, order session.Order) (session.Answer, error) {
	var q imagequery.Query
	err := json.Unmarshal(order.Console, &q)
	if err != nil {
		return session.Answer{}, ci.Errorf(ci.Invalid, "cannot decode the query: %w", err)
	}
	if o.runtimes.engine == nil {
		return session.Answer{}, ci.Errorf(ci.Unsupported, "the agent has no Docker engine")
	}
	digest, err := o.runtimes.engine.Identify(ctx, runtime.Spec{
		Tenant: q.Tenant, Image: q.Image, Pull: q.Pull, Restricted: q.Restricted, Fork: q.Fork,
		Registries: q.Registries, Registry: o.tenantRegistry(q.Tenant),
	})
	return session.Answer{Console: []byte(digest)}, err
}

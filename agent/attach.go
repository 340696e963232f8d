package agent

import (
	"context"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// attach implements supervisor.Deps.Attach.
func (a *agent) attach(ctx context.Context, to *ci.Attachment) (runtime.Network, func(), error) {
	peers := make([]service.Peer, len(to.Peers))
	for i, name := range to.Peers {
		peers[i].Name = name
	}
	key := service.Key{Environment: to.Target.Environment, Service: to.Target.Service, Sandbox: to.Target.Sandbox}
	if to.NeedsEgress {
		err := a.instances.AwaitEgress(ctx, key)
		if err != nil {
			return runtime.Network{}, nil, err
		}
	}
	at, release, err := a.instances.Attach(ctx, key, peers)
	return runtime.Network{Name: at.Network, ExtraHosts: at.ExtraHosts}, release, err
}

// Package bridge has the options that all of an agent's Docker networks share.
package bridge

import (
	"context"
	"fmt"
	"maps"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/network"
)

const (
	// MTUOption is the driver option that sets a network's MTU.
	MTUOption  = "com.docker.network.driver.mtu"
	defaultMTU = "1500"
)

// Engine is the part of the Docker client that Options uses.
type Engine interface {
	NetworkInspect(ctx context.Context, name string, opt network.InspectOptions) (network.Inspect, error)
}

// Options returns the driver options for a new network: own, and the engine's MTU. Docker
// applies its `mtu` setting to the default bridge only, so on any other network large packets
// would be lost behind a VPN. The default is left out, because it would override the engine's
// `default-network-opts`.
func Options(ctx context.Context, engine Engine, own map[string]string) (map[string]string, error) {
	n, err := engine.NetworkInspect(ctx, network.NetworkBridge, network.InspectOptions{})
	if err != nil && !errdefs.IsNotFound(err) { // an engine may have no default bridge
		return nil, fmt.Errorf("cannot read the engine's MTU: %w", err)
	}
	options := map[string]string{}
	if mtu := n.Options[MTUOption]; mtu != "" && mtu != defaultMTU {
		options[MTUOption] = mtu
	}
	maps.Copy(options, own)
	return options, nil
}

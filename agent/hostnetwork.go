package agent

import (
	"cmp"
	"context"
	"net"
	"net/url"

	"github.com/slipway-ci/slipway/agent/fleet/hostprobe"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/addressbook"
)

func (a *agent) newNetworkWatch() *hostprobe.NetworkWatch {
	if a.runtimes.engine == nil {
		return nil
	}
	servers := func() []string { return clusterServers(a.addresses, a.cfg.Bucket.Endpoint) }
	return hostprobe.NewNetworkWatch(containerNetwork(a.runtimes.engine, servers))
}

func containerNetwork(engine *docker.Runtime, servers func() []string) hostprobe.Network {
	return hostprobe.Network{Servers: servers, FromHost: hostprobe.DialRemote, FromContainer: engine.Reach}
}

// clusterServers returns the addresses of the bucket, if it has an endpoint, and of the coordinators.
func clusterServers(book *addressbook.Book, endpoint string) []string {
	var servers []string
	u, err := url.Parse(endpoint)
	if err == nil && u.Host != "" {
		servers = append(servers, net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), u.Scheme)))
	}
	for _, c := range book.Coordinators() {
		servers = append(servers, c.Node)
	}
	return servers
}

// declare adds the tag that makes the coordinators compare the network of this host's containers with another's.
func (h *hostHealth) declare(a *ci.Agent) {
	if h == nil || h.network == nil {
		return
	}
	fault := h.network.Fault()
	if fault != nil {
		a.Tags[ci.TagContainerNetwork] = hostprobe.Line(fault.Error())
	}
}

// reportNetwork notifies the coordinators when containers lose and regain their network, until ctx ends.
func (a *agent) reportNetwork(ctx context.Context) error {
	mtus := compareMTUs(ctx, a.runtimes.engine, a.runtimes.info)
	if mtus.Containers > mtus.Host {
		a.cfg.Log.Warn("containers have a larger MTU than this host, so their downloads may hang; `slipway doctor` shows the fix",
			"containers", mtus.Containers, "interface", mtus.Interface, "host", mtus.Host)
	}
	reported := false
	confirmed := true
	return lifecycle.Every(ctx, faultInterval, func() {
		fault := a.health.network.Fault()
		lost := fault != nil
		if confirmed && lost == reported {
			return
		}
		err := a.session.Describe(ctx, a.describe)
		reported = lost
		confirmed = err == nil
		switch {
		case err != nil:
			a.cfg.Log.Warn("cannot report the state of the containers' network", "error", err)
		case lost:
			a.cfg.Log.Error("containers have lost their network; if that is intended, restart the agent", "error", fault)
		default:
			a.cfg.Log.Info("the containers' network is no longer reported as lost")
		}
	})
}

// MTUs compares the steps' network with the host's. It is zero if they cannot be compared.
type MTUs struct {
	Containers int
	Host       int
	Interface  string // the host's
}

func compareMTUs(ctx context.Context, engine *docker.Runtime, info docker.Info) MTUs {
	ctx, cancel := context.WithTimeout(ctx, enginePingTimeout)
	defer cancel()
	uplink := hostprobe.Uplink()
	containers, err := engine.MTU(ctx)
	if err != nil || uplink == nil || info.Rootless { // a rootless engine relays connections, not packets
		return MTUs{}
	}
	return MTUs{Containers: containers, Host: uplink.MTU, Interface: uplink.Name}
}

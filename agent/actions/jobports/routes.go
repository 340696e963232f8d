package jobports

import (
	"encoding/json"
	"fmt"
	"net/netip"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
)

// Container is an element of the engine's list of running containers.
type Container struct {
	Labels map[string]string
	Ports  []struct {
		PrivatePort, PublicPort uint16
		Type                    string
	}
	NetworkSettings struct {
		Networks map[string]struct{ IPAddress string }
	}
}

// route leads from a port of the runner to a container.
type route struct {
	protocol string // tcp or udp
	port     uint16
	target   netip.AddrPort
}

// routesTo returns the routes to the containers on a network. A port answers at the number that the
// job asked for, and at the one that the engine reports.
func routesTo(containers []Container, network string) map[route]bool {
	routes := map[route]bool{}
	for _, c := range containers {
		addr, err := netip.ParseAddr(c.NetworkSettings.Networks[network].IPAddress)
		if err != nil {
			continue
		}
		var fixed actionsjob.FixedPorts
		_ = json.Unmarshal([]byte(c.Labels[actionsjob.LabelPorts]), &fixed) // without the label, it has none
		for _, p := range c.Ports {
			supported := p.Type == "tcp" || p.Type == "udp"
			if p.PublicPort == 0 || !supported {
				continue
			}
			target := netip.AddrPortFrom(addr, p.PrivatePort)
			routes[route{p.Type, p.PublicPort, target}] = true
			for _, port := range fixed[fmt.Sprintf("%d/%s", p.PrivatePort, p.Type)] {
				routes[route{p.Type, port, target}] = true
			}
		}
	}
	return routes
}

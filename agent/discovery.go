package agent

import (
	"github.com/slipway-ci/slipway/agent/session"
	"github.com/slipway-ci/slipway/shared/gossip"
	"github.com/slipway-ci/slipway/shared/join"
	"github.com/slipway-ci/slipway/shared/pki"
)

// rankCoordinators merges the current gossip members with the configured and saved addresses, and assigns
// each a distance. The list suffices while gossip knows no coordinator, as at startup. Neither source is
// trusted: the coordinator's certificate authenticates it.
func rankCoordinators(zone string, members []gossip.Member, listed []join.Address) []session.Coordinator {
	var all []session.Coordinator
	seen := map[string]bool{}
	for _, m := range members {
		addr := m.Meta.NodeAddr
		if m.Meta.Role != string(pki.RoleCoordinator) || addr == "" || seen[addr] {
			continue
		}
		seen[addr] = true
		c := session.Coordinator{Addr: addr, Distance: session.OtherZone}
		if zone != "" && m.Meta.Zone == zone {
			c.Distance = session.SameZone
		}
		all = append(all, c)
	}
	// If gossip knows any coordinator, those missing from it are probably gone.
	noGossip := len(all) == 0
	for _, l := range listed {
		if l.Address == "" || seen[l.Address] {
			continue
		}
		seen[l.Address] = true
		c := session.Coordinator{Addr: l.Address, Distance: session.Listed}
		if noGossip && zone != "" && l.Zone == zone {
			c.Distance = session.SameZone
		}
		all = append(all, c)
	}
	return all
}

// knownCoordinators returns the coordinators that the agent can try, with their distances. The result is not
// sorted.
func (a *agent) knownCoordinators() []session.Coordinator {
	return rankCoordinators(a.cfg.Zone, a.gossip.Members(), a.fallbackAddresses())
}

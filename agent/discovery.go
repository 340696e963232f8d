package agent

import (
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/shared/cluster/gossip"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/join"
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
		advertised := slices.ContainsFunc(listed, func(other join.Address) bool { return other.Address == l.Address && other.NodeID != "" })
		c.Balancer = noGossip && !advertised
		if noGossip && zone != "" && l.Zone == zone {
			c.Distance = session.SameZone
		}
		all = append(all, c)
	}
	return all
}

// nearestFirst returns the addresses in the order in which to try them. Agents spread over equally near coordinators.
func nearestFirst(all []session.Coordinator) []string {
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	slices.SortStableFunc(all, func(a, b session.Coordinator) int { return cmp.Compare(a.Distance, b.Distance) })
	var balancers, direct []string
	for _, c := range all {
		if c.Balancer {
			balancers = append(balancers, c.Addr)
		} else {
			direct = append(direct, c.Addr)
		}
	}
	return append(balancers, direct...)
}

// knownCoordinators returns the coordinators that the agent can try, with their distances. The result is not
// sorted.
func (a *agent) knownCoordinators() []session.Coordinator {
	return rankCoordinators(a.cfg.Zone, a.gossip.Members(), a.fallbackAddresses())
}

package proxy

import (
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// routes is an immutable index of one table. Instances and hosts hold
// connections and health, so they carry over from one index to the next.
type routes struct {
	self         ci.AgentID
	environments []string
	leaving      bool
	byKey        map[service.Key]*route
	byHost       map[string]virtualHost
	keyPairs     map[string]*tls.Certificate // of tenants, by ID
	byPort       map[int]*route
	changes      map[string]*change           // by token
	certificates map[string]*tls.Certificate  // by environment
	networks     map[netip.Addr]table.Network // by gateway
	proxies      map[string]*service.Proxy    // by fingerprint
	members      map[string][]ci.AgentID      // the other hosts of each environment
	hosts        map[ci.AgentID]*host
	instances    map[service.InstanceID]*instance
	warnings     []string
	// replaced is closed when a newer index is in effect.
	replaced chan struct{}
}

type route struct {
	*service.Route
	next atomic.Uint32 // round-robin position
	// names maps virtual addresses to peer names, for services with a local network.
	names map[netip.Addr]string
	// change is that of a sandbox's own requests, or nil.
	change *change
}

func (r *route) backends(stable bool) []service.Backend {
	if stable {
		return r.Stable
	}
	return r.Backends
}

func newRoutes(self ci.AgentID, id *identity, t *table.Table, old *routes) *routes {
	rs := &routes{
		self: self, leaving: t.Leaving, replaced: make(chan struct{}),
		byKey: map[service.Key]*route{}, byHost: map[string]virtualHost{}, byPort: map[int]*route{},
		changes:      map[string]*change{},
		keyPairs:     map[string]*tls.Certificate{},
		certificates: map[string]*tls.Certificate{}, networks: map[netip.Addr]table.Network{},
		proxies: map[string]*service.Proxy{}, members: map[string][]ci.AgentID{},
		hosts: map[ci.AgentID]*host{}, instances: map[service.InstanceID]*instance{},
	}
	for _, e := range t.Routing.Environments {
		rs.addEnvironment(e)
	}
	for i := range t.Routing.Routes {
		rs.addRoute(&t.Routing.Routes[i], old)
	}
	for _, n := range t.Networks {
		rs.addNetwork(n)
	}
	for i := range t.Routing.Proxies {
		p := &t.Routing.Proxies[i]
		if p.Agent == self {
			continue
		}
		h := old.hosts[p.Agent]
		if h == nil || h.address != p.Address || h.fingerprint != p.Fingerprint {
			h = newHost(id, p.Host)
		}
		rs.hosts[p.Agent], rs.proxies[p.Fingerprint] = h, p
		for _, e := range p.Environments {
			rs.members[e] = append(rs.members[e], p.Agent)
		}
	}
	for _, spec := range t.Instances {
		if !spec.IP.IsValid() || spec.Port == 0 {
			continue // a worker
		}
		in := old.instances[spec.ID]
		if in == nil || in.address != instanceAddress(spec) {
			in = newInstance(spec)
		}
		in.update(spec)
		rs.instances[spec.ID] = in
	}
	return rs
}

func (rs *routes) warn(format string, args ...any) {
	rs.warnings = append(rs.warnings, fmt.Sprintf(format, args...))
}

func (rs *routes) addEnvironment(e service.Ingress) {
	rs.environments = append(rs.environments, e.Name)
	if e.Certificate == "" {
		return
	}
	cert, err := tls.X509KeyPair([]byte(e.Certificate), []byte(e.Key))
	if err != nil {
		rs.warn("cannot use the certificate of environment %s: %v", e.Name, err)
		return
	}
	rs.certificates[e.Name] = &cert
}

func (rs *routes) addRoute(spec *service.Route, old *routes) {
	r := &route{Route: spec}
	r.next.Store(rand.Uint32())
	rs.byKey[r.Key] = r
	rs.addChanges(r)
	if !slices.Contains(rs.environments, r.Key.Environment) {
		return
	}
	rs.addSites(r, old)
	if other := rs.byPort[r.PublicPort]; other != nil {
		rs.warn("%s and %s both have the public port %d; it leads to the first", other.Key, r.Key, r.PublicPort)
	} else if r.PublicPort != 0 {
		rs.byPort[r.PublicPort] = r
	}
}

func (rs *routes) addNetwork(n table.Network) {
	if !n.Subnet.Contains(n.Gateway) {
		rs.warn("the gateway %s of %s is not in its subnet %s", n.Gateway, n.Key, n.Subnet)
		return
	}
	rs.networks[n.Gateway] = n
	r := rs.byKey[n.Key]
	if r == nil {
		return
	}
	r.names = map[netip.Addr]string{table.PeerAddress(r.Key.Service): r.Key.Service}
	peers := slices.Clone(r.Peers)
	for _, name := range r.Egress.EndpointNames() {
		peers = append(peers, service.Peer{Name: name})
	}
	for _, p := range peers {
		ip := table.PeerAddress(p.Name)
		if other, taken := r.names[ip]; taken && other != p.Name {
			// Neither name works, because a call must never reach the wrong peer.
			rs.warn("the peers %s and %s of %s have the same virtual address; rename one", other, p.Name, r.Key)
			r.names[ip] = ""
			continue
		}
		r.names[ip] = p.Name
	}
}

// inServiceNetwork reports whether ip belongs to a service network of this host.
func (rs *routes) inServiceNetwork(ip netip.Addr) bool {
	for _, n := range rs.networks {
		if n.Subnet.Contains(ip) {
			return true
		}
	}
	return false
}

// closeUnused closes the idle connections of the instances and hosts that next does not have.
func (rs *routes) closeUnused(next *routes) {
	for id, in := range rs.instances {
		if next.instances[id] != in {
			in.closeIdle()
		}
	}
	for id, h := range rs.hosts {
		if next.hosts[id] != h {
			h.closeIdle()
		}
	}
}

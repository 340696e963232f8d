package instance

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/network/containerca"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/service"
)

// withHostNetwork adds the host's proxy and CA to an instance's variables. A service with egress rules gets no proxy.
func (m *Manager) withHostNetwork(a *service.Assignment, at Attachment, environ []string) []string {
	n := hostnet.Current()
	environ = containerca.Environ(n, environ)
	if a.NeedsEgress {
		return environ
	}
	if a.Restricted {
		n = n.WithoutLogin()
	}
	for _, network := range m.networks.list() {
		if network.Key == a.Key {
			n = n.FromContainer(network.Subnet.Addr().Next().String())
		}
	}
	var peers []string
	for _, entry := range at.ExtraHosts {
		name, _, _ := strings.Cut(entry, ":")
		peers = append(peers, name)
	}
	return n.WithProxy(environ, peers...)
}

// logBlockedProxy explains the connections that a service's page omits, because its rules appear to allow them.
func (e *enforcer) logBlockedProxy() {
	for _, report := range e.firewall.Blocked() {
		latest := report.Connections[0].To.String()
		if slices.ContainsFunc(e.proxies.known, func(proxy netip.AddrPort) bool { return proxy.String() == latest }) {
			e.m.cfg.Log.Warn("blocked a connection to the HTTP proxy, which needs an egress rule of its own", "service", report.Key, "proxy", latest)
		}
	}
}

// proxyAddresses remembers every address that the host's proxy has had, because DNS may fail or name only some.
type proxyAddresses struct {
	known    []netip.AddrPort
	resolved time.Time
}

func (p *proxyAddresses) get(ctx context.Context) []netip.AddrPort {
	if time.Since(p.resolved) >= verifyInterval {
		p.known = slices.Concat(p.known, hostnet.Current().ProxyAddresses(ctx))
		slices.SortFunc(p.known, netip.AddrPort.Compare)
		p.known = slices.Compact(p.known)
		p.resolved = time.Now()
	}
	return p.known
}

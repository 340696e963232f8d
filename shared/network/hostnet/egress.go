package hostnet

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/shared/service"
)

// ProxyAddresses returns the IPv4 addresses at which a container could reach the proxy. A proxy on this host may
// listen on all of the host's addresses.
func (n Network) ProxyAddresses(ctx context.Context) (all []netip.AddrPort) {
	port, err := strconv.ParseUint(n.proxyURL().Port(), 10, 16)
	if err != nil {
		return nil // there is no proxy
	}
	addrs := lookup(ctx, n.proxyURL().Hostname())
	own := hostAddresses()
	isOwn := func(addr netip.Addr) bool { return addr.IsLoopback() || slices.Contains(own, addr.Unmap()) }
	if slices.ContainsFunc(addrs, isOwn) {
		addrs = append(addrs, own...)
	}
	for _, addr := range addrs {
		if addr.Unmap().Is4() {
			all = append(all, netip.AddrPortFrom(addr.Unmap(), uint16(port)))
		}
	}
	return all
}

func hostAddresses() (addrs []netip.Addr) {
	assigned, _ := net.InterfaceAddrs() // a failure yields none
	for _, a := range assigned {
		prefix, err := netip.ParsePrefix(a.String())
		if err == nil {
			addrs = append(addrs, prefix.Addr())
		}
	}
	return addrs
}

// AllowsProxy reports whether egress rules allow a proxy. A proxy leads everywhere, so a rule must have exactly
// its address and port: a range that merely contains them does not count.
func AllowsProxy(e *service.Egress, proxy netip.AddrPort) bool {
	return e == nil || slices.Contains(e.Rules, service.Destination("tcp", proxy.Addr().String(), proxy.Port()))
}

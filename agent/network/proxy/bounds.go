package proxy

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/service"
)

// The proxy connects to external peers from the host, where the firewall does not know the caller.
// It therefore applies the egress bounds of policies itself.

// checkBounds refuses an address that a policy does not allow. limits may be nil.
func checkBounds(limits *service.EgressLimits, to netip.AddrPort) error {
	bound := limits.Exceeded(service.Destination("tcp", to.Addr().Unmap().String(), to.Port()))
	if bound != nil {
		return failf(denied, "the external peer has the address %s, which the egress of %s does not allow", to, bound.Policy)
	}
	return nil
}

// checkHostProxy refuses an external peer that is the host's HTTP proxy, and would lead around the bounds.
func checkHostProxy(ctx context.Context, limits *service.EgressLimits, to netip.AddrPort) error {
	if limits == nil {
		return nil
	}
	to = netip.AddrPortFrom(to.Addr().Unmap(), to.Port())
	for _, bound := range limits.Bounds {
		if !hostnet.AllowsProxy(&bound.Egress, to) && slices.Contains(hostnet.Current().ProxyAddresses(ctx), to) {
			return failf(denied, "the external peer is the host's HTTP proxy %s, which the egress of %s does not list", to, bound.Policy)
		}
	}
	return nil
}

// transportFor returns the transport for callers with certain bounds. They must not reuse the connections of other callers.
func (e *egress) transportFor(limits *service.EgressLimits) http.RoundTripper {
	if limits == nil || len(limits.Bounds) == 0 {
		return e.unbounded
	}
	limits = &service.EgressLimits{Bounds: limits.Bounds}
	key := fmt.Sprint(limits.Bounds)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.bounded[key] != nil {
		return e.bounded[key]
	}
	if len(e.bounded) >= maxBoundedTransports {
		clear(e.bounded) // their idle connections expire
	}
	t := e.transport.Clone()
	t.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		return newBackendConn(e.dial(ctx, network, address, limits))
	}
	e.bounded[key] = t
	return t
}

// maxBoundedTransports limits the transports that changes of policies leave behind.
const maxBoundedTransports = 256

// resolveEndpoint decides a call to the host name of a cloud resource. The bytes pass unchanged, so TLS ends at the resource.
func resolveEndpoint(caller *service.Route, name string, port int) (peer, error) {
	endpoint := name + ":" + strconv.Itoa(port)
	if !slices.Contains(caller.Egress.Endpoints, endpoint) {
		return peer{}, failf(denied, "no resource of %s listens on %s", caller.Key, endpoint)
	}
	return peer{external: &url.URL{Scheme: "tcp", Host: endpoint}, isResource: true}, nil
}

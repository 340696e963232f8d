package hostnet

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"golang.org/x/net/http/httpproxy"
)

const (
	lookupTimeout = 3 * time.Second
	dialTimeout   = 10 * time.Second
)

// Transport is an http.RoundTripper that keeps connections.
type Transport interface {
	http.RoundTripper
	CloseIdleConnections()
}

// Guarded adds the proxy to a transport for URLs that tenants choose, whose dialer refuses some addresses.
//
// check must accept each address that the name has on this host. The proxy resolves the name again, so only HTTPS goes
// through it: a name that then leads to a refused server fails that server's certificate. The proxy's own rules decide
// about a name that this host cannot resolve.
func (n Network) Guarded(direct *http.Transport, check func(netip.Addr) error) Transport {
	if n.Proxy == "" {
		return direct
	}
	proxied := direct.Clone()
	proxied.Proxy = http.ProxyURL(n.proxyURL())
	proxied.DialContext = (&net.Dialer{Timeout: dialTimeout}).DialContext
	proxied.TLSNextProto = nil // its functions would put HTTP/2 connections into the pool of direct
	config := httpproxy.Config{HTTPSProxy: n.Proxy, NoProxy: n.NoProxy.String()}
	return &guarded{direct: direct, proxied: proxied, proxyFor: config.ProxyFunc(), check: check}
}

type guarded struct {
	direct, proxied *http.Transport
	proxyFor        func(*url.URL) (*url.URL, error)
	check           func(netip.Addr) error
}

// RoundTrip implements http.RoundTripper.
func (g *guarded) RoundTrip(req *http.Request) (*http.Response, error) {
	proxy, err := g.proxyFor(req.URL)
	if err == nil && proxy != nil && g.permits(req.Context(), req.URL.Hostname()) {
		return g.proxied.RoundTrip(req)
	}
	return g.direct.RoundTrip(req) // its dialer reports a refusal
}

func (g *guarded) permits(ctx context.Context, host string) bool {
	// net/http would convert such a name after the check.
	if strings.ContainsFunc(host, func(r rune) bool { return r > '~' }) {
		return false
	}
	for _, addr := range lookup(ctx, host) {
		if g.check(addr) != nil {
			return false
		}
	}
	return true
}

// CloseIdleConnections implements Transport.
func (g *guarded) CloseIdleConnections() {
	g.direct.CloseIdleConnections()
	g.proxied.CloseIdleConnections()
}

func lookup(ctx context.Context, host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host) // a failure yields none
	return addrs
}

package proxy

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	externalDialTimeout = 10 * time.Second
	externalIdle        = 4 * time.Second // Node.js and Apache close idle connections after 5 s
	interfacesTTL       = time.Second
)

// forbidden are the ranges, beside loopback and link-local, that no external peer may be in.
var forbidden = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"),
	netip.MustParsePrefix(table.PeerRange),
	netip.MustParsePrefix("fd00:ec2::/32"), // instance metadata of EC2 over IPv6
}

// resolveExternal decides a call to an external peer. An HTTP or HTTPS peer takes
// plain HTTP on port 80; every peer but an HTTPS one also takes its URL's port.
func resolveExternal(name, text string, port int) (peer, error) {
	u, err := url.Parse(text)
	if err != nil || u.Host == "" {
		return peer{http: port == httpPort}, failf(denied, "the peer %s has an invalid URL", name)
	}
	p := peer{external: u, http: u.Scheme != "tcp"}
	samePort := u.Port() == strconv.Itoa(port)
	switch {
	case p.http && port == httpPort, samePort && u.Scheme != "https":
		return p, nil
	case p.http:
		return p, failf(denied, "call the peer %s as http://%s", name, name)
	}
	return p, failf(denied, "the peer %s listens on port %s, not %d", name, u.Port(), port)
}

// egress connects to external peers. The proxy runs in the host's network
// namespace, so it must refuse what the calling container could not reach itself.
type egress struct {
	allowed   []netip.Prefix
	routes    func() *routes
	transport *http.Transport
	// unbounded is transport with the host's HTTP proxy, which callers with egress bounds do not get.
	unbounded hostnet.Transport

	mu     sync.Mutex
	local  []netip.Prefix
	readAt time.Time
	// bounded has the transports of callers with egress bounds.
	bounded map[string]*http.Transport
}

func newEgress(allowed []netip.Prefix, routes func() *routes) *egress {
	e := &egress{allowed: allowed, routes: routes, bounded: map[string]*http.Transport{}}
	e.transport = httptransport.New(&http.Transport{
		DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
			return newBackendConn(e.dial(ctx, network, address, nil))
		},
		ForceAttemptHTTP2: true, DisableCompression: true, TLSHandshakeTimeout: externalDialTimeout,
		MaxIdleConnsPerHost: maxIdleConns, IdleConnTimeout: externalIdle, MaxResponseHeaderBytes: maxHeaderBytes,
		HTTP2: &http.HTTP2Config{SendPingTimeout: httptransport.GRPCPingAfter},
	})
	e.unbounded = hostnet.Current().Guarded(e.transport, e.check)
	return e
}

func (e *egress) dial(ctx context.Context, network, address string, limits *service.EgressLimits) (net.Conn, error) {
	// Control sees the resolved address, so a DNS name cannot lead around the check.
	dialer := net.Dialer{Timeout: externalDialTimeout, Control: func(_, resolved string, _ syscall.RawConn) error {
		addr, err := netip.ParseAddrPort(resolved)
		if err != nil {
			return err
		}
		return cmp.Or(e.check(addr.Addr()), checkBounds(limits, addr), checkHostProxy(ctx, limits, addr))
	}}
	conn, err := dialer.DialContext(ctx, network, address)
	if _, refused := errors.AsType[*failure](err); err != nil && !refused {
		err = &failure{kind: undelivered, message: "cannot connect to the external peer " + address, cause: err}
	}
	return conn, err
}

func (e *egress) check(ip netip.Addr) error {
	ip = ip.Unmap().WithZone("")
	if contains(e.allowed, ip) {
		return nil
	}
	if ip.IsGlobalUnicast() && !contains(forbidden, ip) && !e.routes().inServiceNetwork(ip) {
		local, err := e.localRanges()
		if err != nil || !contains(local, ip) {
			return err
		}
	}
	return failf(denied, "an external peer may not have the address %s, which is local to the host: an operator can add it to proxy.allow_external", ip)
}

// localRanges returns the host's own addresses and the subnets of its container networks.
func (e *egress) localRanges() ([]netip.Prefix, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.readAt) < interfacesTTL {
		return e.local, nil
	}
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var local []netip.Prefix
	for _, i := range interfaces {
		if strings.HasPrefix(i.Name, "veth") && len(i.Name) == len("veth1234567") {
			continue // Docker's bridge ports are many and have no addresses
		}
		addrs, err := i.Addrs()
		if err != nil {
			return nil, err
		}
		bridge := strings.HasPrefix(i.Name, table.BridgePrefix) || strings.HasPrefix(i.Name, "br-") || strings.HasPrefix(i.Name, "docker")
		for _, a := range addrs {
			p, err := netip.ParsePrefix(a.String())
			if err != nil {
				return nil, err
			}
			if !bridge {
				p = netip.PrefixFrom(p.Addr(), p.Addr().BitLen())
			}
			local = append(local, p.Masked())
		}
	}
	e.local, e.readAt = local, time.Now()
	return local, nil
}

func (s *server) forwardExternal(w http.ResponseWriter, req *http.Request, p peer) {
	e := &exchange{server: s, writer: w, in: req, external: true, limits: p.limits}
	e.serve(func(r *httputil.ProxyRequest) {
		r.SetURL(p.external)
		keepForwardingHeaders(r)
		unmarkBaggage(r.Out.Header)
	})
}

func (s *server) tunnelExternal(ctx context.Context, client net.Conn, caller service.Key, p peer) {
	upstream, err := s.egress.dial(ctx, "tcp", p.external.Host, p.limits)
	if err != nil {
		s.refuse(client, err)
		return
	}
	to := addrOf(upstream.RemoteAddr())
	ctx, release := s.whilePermitted(ctx, func(rs *routes) bool { return !p.isResource && rs.exceedsBounds(caller, to) })
	defer release()
	splice(ctx, client, upstream)
}

package proxy

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httputil"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// healthPath answers load balancers, under any host name.
const healthPath = "/.slipway/health"

func (s *server) servePublic(w http.ResponseWriter, req *http.Request) {
	rs := s.routes.Load()
	if req.URL.Path == healthPath {
		if len(rs.environments) == 0 {
			http.Error(w, "slipway: this host is in no environment", http.StatusServiceUnavailable)
			return
		}
		if rs.leaving {
			http.Error(w, "slipway: this host is about to be terminated", http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ok")
		return
	}
	name := hostName(req.Host)
	host := rs.virtualHost(name)
	if host == nil {
		http.Error(w, fmt.Sprintf("slipway: no service has the host name %q", ci.Cut(name, 255)), http.StatusNotFound)
		return
	}
	if answerChallenge(w, req, host) {
		return
	}
	site, ambiguous := host.match(req.URL)
	if site == nil && !ambiguous {
		site, ambiguous = rs.belowWildcard(name, host, req.URL)
	}
	switch {
	case rs.misdirected(req, name, host):
		http.Error(w, "slipway: this connection has the certificate of another host name", http.StatusMisdirectedRequest)
		return
	case ambiguous:
		http.Error(w, "slipway: the path is ambiguous: remove its dot segments and its repeated or escaped slashes", http.StatusBadRequest)
		return
	case site == nil:
		http.Error(w, fmt.Sprintf("slipway: no service has this path of %q", ci.Cut(name, 255)), http.StatusNotFound)
		return
	case site.Redirect && s.needsRedirect(rs, req, name, host):
		s.redirect(w, req, name)
		return
	}
	r := site.route
	s.forward(w, req, call{target: r.Key}, "", site.change.marking(s.setForwardingHeaders))
}

func hostName(host string) string {
	if i := strings.LastIndexByte(host, ':'); i >= 0 {
		host = host[:i]
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

// setForwardingHeaders describes the client. What the request itself claims counts only from a trusted proxy,
// and only in the headers that this proxy manages: it passes the others on from its own clients.
func (s *server) setForwardingHeaders(r *httputil.ProxyRequest) {
	trusted := s.trusts(r.In.RemoteAddr)
	kept := func(name string) bool { return trusted && s.settings.trustsHeader(name) }
	for name := range r.Out.Header {
		if isForwardingHeader(name) && !kept(name) {
			delete(r.Out.Header, name)
		}
	}
	const chain = "X-Forwarded-For"
	if kept(chain) {
		r.Out.Header[chain] = r.In.Header[chain]
	}
	r.SetXForwarded() // appends to the chain
	for _, name := range strippedHeaders {
		if name != chain && kept(name) && r.In.Header[name] != nil {
			r.Out.Header[name] = r.In.Header[name]
		}
	}
}

// defaultTrustedHeaders are the forwarding headers that common load balancers set. Many pass the others on from their clients.
var defaultTrustedHeaders = []string{"X-Forwarded-For", "X-Forwarded-Proto"}

// trustsHeader reports whether a forwarding header counts in a request from a trusted proxy.
func (s *Settings) trustsHeader(name string) bool {
	if len(s.TrustedHeaders) == 0 {
		return slices.Contains(defaultTrustedHeaders, name)
	}
	return slices.Contains(s.TrustedHeaders, name)
}

// ParseTrustedHeader returns the form of a header name that Settings.TrustedHeaders needs,
// and whether it is one of the forwarding headers that the proxy removes.
func ParseTrustedHeader(name string) (canonical string, ok bool) {
	canonical = http.CanonicalHeaderKey(name)
	return canonical, headerName.MatchString(name) && isForwardingHeader(canonical)
}

var headerName = regexp.MustCompile(`^[A-Za-z0-9]+(-[A-Za-z0-9]+)*$`)

func (s *server) trusts(remote string) bool {
	if len(s.settings.TrustedProxies) == 0 {
		return false
	}
	addr, err := netip.ParseAddrPort(remote)
	ip := addr.Addr().Unmap()
	// A range as wide as 10.0.0.0/8 may include the containers.
	return err == nil && contains(s.settings.TrustedProxies, ip) && !s.routes.Load().inServiceNetwork(ip)
}

func (s *server) acceptHTTP(_ context.Context, conn net.Conn) { s.front.serve(s.newClientConn(conn)) }

func (s *server) acceptHTTPS(_ context.Context, conn net.Conn) {
	s.front.serve(tls.Server(s.newClientConn(conn), s.publicTLS))
}

func (s *server) acceptPublicTCP(ctx context.Context, conn net.Conn) {
	r := s.routes.Load().byPort[int(addrOf(conn.LocalAddr()).Port())]
	if r == nil {
		_ = conn.Close()
		return
	}
	s.tunnel(ctx, conn, call{target: r.Key})
}

func addrOf(addr net.Addr) netip.AddrPort {
	a := addr.(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

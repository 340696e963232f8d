package proxy

import (
	"context"
	"encoding/binary"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/service"
)

const httpPort = 80

// peerConn is an HTTP connection from a local container.
type peerConn struct {
	*clientConn
	caller      service.Key
	destination netip.AddrPort // as the container dialed it
}

// peer is what a virtual address and port mean to a caller.
type peer struct {
	call     call
	external *url.URL // nil for a service
	http     bool     // also set with an error, if the caller probably speaks HTTP
	// limits are the caller's, if their bounds apply to external.
	limits *service.EgressLimits
	// isResource is set if external is a cloud resource of the caller, to which no bounds apply.
	isResource bool
	// change is set if the request must get its token.
	change *change
}

// resolve decides a call from a local service. header is nil for a connection.
func (rs *routes) resolve(from service.Key, destination netip.AddrPort, header http.Header) (peer, error) {
	port := int(destination.Port())
	p := peer{http: port == httpPort}
	caller := rs.byKey[from]
	if caller == nil {
		return p, failf(denied, "%s is not deployed", from)
	}
	if destination.Addr().IsLinkLocalUnicast() {
		return p, failf(denied, "%s may not connect to the link-local address %s", from, destination.Addr())
	}
	name := caller.names[destination.Addr()]
	if slices.Contains(caller.Egress.EndpointNames(), name) {
		return resolveEndpoint(caller.Route, name, port)
	}
	key, external, stable, ok := caller.Resolve(name)
	if !ok {
		return p, failf(denied, "%s is not the address of a peer of %s: list the service under peers", destination.Addr(), from)
	}
	if external != "" {
		p, err := resolveExternal(name, external, port)
		p.limits = caller.Egress
		return p, err
	}
	target, check := rs.byKey[key], authorize
	change := rs.changeOf(header)
	if change == nil {
		change = caller.change
		p.change = change
	}
	sandbox := change.standIn(caller, name)
	if sandbox != nil {
		target, key, stable, check = sandbox, sandbox.Key, false, authorizeStandIn
	}
	if target == nil {
		return p, failf(undelivered, "%s is not deployed", key)
	}
	if target.Port == 0 {
		return p, failf(denied, "%s has no port", key)
	}
	speaksHTTP := target.Protocol != service.ProtocolTCP
	p.http = speaksHTTP || p.http && port != target.Port
	if err := check(target, caller); err != nil {
		return p, err
	}
	if port != target.Port && !(speaksHTTP && port == httpPort) {
		return p, failf(denied, "%s listens on port %d, not %d", key, target.Port, port)
	}
	p.call = call{target: key, caller: from, stable: stable, standIn: sandbox != nil}
	return p, nil
}

// acceptPeer serves a connection that the firewall has redirected from a service network.
func (s *server) acceptPeer(ctx context.Context, raw net.Conn) {
	conn := raw.(*net.TCPConn)
	rs := s.routes.Load()
	// REDIRECT leads to the address of the bridge on which the connection arrived.
	network, ok := rs.networks[addrOf(conn.LocalAddr()).Addr()]
	destination, err := s.destination(conn)
	if !ok || err != nil || !network.Subnet.Contains(addrOf(conn.RemoteAddr()).Addr()) {
		_ = conn.Close()
		return
	}
	switch p, err := rs.resolve(network.Key, destination, nil); {
	case destination == storeAddress:
		s.tunnelStore(ctx, conn, network.Key)
	case p.http:
		s.front.serve(&peerConn{s.newClientConn(conn), network.Key, destination})
	case err != nil:
		s.refuse(conn, err)
	case p.external != nil:
		s.tunnelExternal(ctx, conn, network.Key, p)
	default:
		ctx, release := s.whilePermitted(ctx, p.call.revokedBy)
		defer release()
		s.tunnel(ctx, conn, p.call)
	}
}

// servePeer decides each request again, because the table may change while a connection is open.
func (s *server) servePeer(w http.ResponseWriter, req *http.Request, conn *peerConn) {
	if conn.destination == credentialsAddress {
		s.serveCredentials(w, req, conn.caller)
		return
	}
	p, err := s.routes.Load().resolve(conn.caller, conn.destination, req.Header)
	if err == nil && !p.http {
		err = failf(denied, "the peer no longer speaks HTTP")
	}
	switch {
	case err != nil:
		w.Header().Set("Connection", "close")
		s.fail(w, req, err, false)
	case p.external != nil:
		s.forwardExternal(w, req, p)
	default:
		ctx, release := s.whilePermitted(req.Context(), p.call.revokedBy)
		defer release()
		s.forward(w, req.WithContext(ctx), p.call, "", p.change.marking(keepForwardingHeaders))
	}
}

// originalDestination returns the address that the client dialed before REDIRECT changed it.
func originalDestination(conn *net.TCPConn) (netip.AddrPort, error) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return netip.AddrPort{}, err
	}
	// The option's value is a sockaddr_in. x/sys has no getter for that, but this one is large enough.
	var value *unix.IPv6Mreq
	if controlErr := raw.Control(func(fd uintptr) { value, err = unix.GetsockoptIPv6Mreq(int(fd), unix.SOL_IP, unix.SO_ORIGINAL_DST) }); controlErr != nil {
		return netip.AddrPort{}, controlErr
	}
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.AddrPortFrom(netip.AddrFrom4([4]byte(value.Multiaddr[4:8])), binary.BigEndian.Uint16(value.Multiaddr[2:4])), nil
}

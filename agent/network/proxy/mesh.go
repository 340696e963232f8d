package proxy

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// The ALPN names of the mesh. Inside protoHTTP is HTTP/2, or HTTP/1.1 for upgrades.
	protoHTTP = "slipway-http/1"
	protoTCP  = "slipway-tcp/1"

	meshIdle = 90 * time.Second
	// A connection to a dead host is given up after pingAfter plus pingTimeout.
	pingAfter   = time.Second
	pingTimeout = 4 * time.Second
	probeEvery  = 250 * time.Millisecond

	// Tenants share mesh connections. The connection's flow-control window covers
	// that of all its streams, so that one stalled body cannot block the others.
	meshStreams      = 1000
	meshStreamWindow = 512 << 10

	maxHandshakes    = 512
	handshakeTimeout = 10 * time.Second
)

func meshHTTP2() *http.HTTP2Config {
	return &http.HTTP2Config{
		MaxConcurrentStreams: meshStreams, MaxReceiveBufferPerStream: meshStreamWindow,
		MaxReceiveBufferPerConnection: meshStreams * meshStreamWindow,
	}
}

// host is another host's proxy.
type host struct {
	address, fingerprint string
	identity             *identity
	transports
	// down is set by a failed connection. No request waits for such a host; a probe clears it.
	down    atomic.Bool
	probing atomic.Bool
}

func newHost(id *identity, spec service.Host) *host {
	h := &host{address: spec.Address, fingerprint: spec.Fingerprint, identity: id}
	h.http1 = newTransport(func(ctx context.Context) (net.Conn, error) { return h.dial(ctx, protoHTTP) }, instanceIdle, false)
	h.http2 = newTransport(h.dialShared, meshIdle, true)
	h.http2.HTTP2 = meshHTTP2()
	h.http2.HTTP2.SendPingTimeout, h.http2.HTTP2.PingTimeout = pingAfter, pingTimeout
	return h
}

// dialShared returns a connection for the requests of all clients. There are few of these, so each can have a read buffer.
func (h *host) dialShared(ctx context.Context) (net.Conn, error) {
	conn, err := h.dial(ctx, protoHTTP)
	if err == nil {
		conn.(*meshConn).socket.bufferReads()
	}
	return conn, err
}

func (h *host) dial(ctx context.Context, protocol string) (net.Conn, error) {
	conn, err := h.connect(ctx, protocol)
	if err == nil {
		h.down.Store(false)
		return conn, nil
	}
	if ctx.Err() == nil {
		h.down.Store(true)
	}
	return nil, &failure{kind: undelivered, message: "cannot connect to the service's host", cause: err}
}

func (h *host) connect(ctx context.Context, protocol string) (*meshConn, error) {
	deadline := time.Now().Add(dialTimeout)
	raw, err := (&net.Dialer{Deadline: deadline}).DialContext(ctx, "tcp", h.address)
	if err != nil {
		return nil, err
	}
	socket := &meshSocket{Conn: raw}
	config := h.identity.tlsConfig(func(f string) bool { return f == h.fingerprint }, protocol)
	config.ServerName, _, _ = net.SplitHostPort(h.address)
	conn := tls.Client(socket, config)
	_ = conn.SetDeadline(deadline)
	err = conn.HandshakeContext(ctx)
	if err == nil {
		// In TLS 1.3 the client finishes before the server has checked its key. The
		// server's first byte confirms that, so that a rejection is a failure to connect.
		_, err = io.ReadFull(conn, make([]byte, 1))
	}
	if err != nil {
		_ = raw.Close()
		return nil, err
	}
	_ = conn.SetDeadline(time.Time{})
	return &meshConn{conn, socket, h.fingerprint}, nil
}

// probeHosts tries to connect to each host that is down.
func (s *server) probeHosts() {
	for agent, h := range s.routes.Load().hosts {
		if !h.down.Load() || !h.probing.CompareAndSwap(false, true) {
			continue
		}
		s.tasks.Go("probe", func(ctx context.Context) {
			defer h.probing.Store(false)
			conn, err := h.dial(ctx, protoTCP)
			if err == nil {
				_ = conn.Close()
			} else if ctx.Err() == nil {
				s.unreachableLog.Do(func() { s.log.Warn("a host is unreachable", "agent", agent, "error", err) })
			}
		})
	}
}

func (s *server) acceptMesh(ctx context.Context, raw net.Conn) {
	authenticated := s.handshakes.Add(raw)
	socket := &meshSocket{Conn: raw}
	conn := tls.Server(socket, s.meshTLS)
	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout))
	err := conn.HandshakeContext(ctx)
	authenticated()
	if err == nil {
		_, err = conn.Write([]byte{1})
	}
	if err != nil {
		_ = conn.Close()
		return
	}
	_ = conn.SetDeadline(time.Time{})
	state := conn.ConnectionState()
	client := &meshConn{conn, socket, fingerprint(state.PeerCertificates[0])}
	if state.NegotiatedProtocol == protoTCP {
		defer context.AfterFunc(ctx, func() { _ = raw.Close() })()
		s.tunnelLocal(ctx, client)
		return
	}
	s.mesh.serve(client)
}

func (s *server) serveMesh(w http.ResponseWriter, req *http.Request, conn *meshConn) {
	c, err := parseCall(req.Header.Get(callHeader))
	if err != nil {
		s.fail(w, req, err, true)
		return
	}
	s.forward(w, req, c, conn.fingerprint, keepForwardingHeaders)
}

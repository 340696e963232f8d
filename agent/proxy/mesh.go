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
	dial := func(ctx context.Context) (net.Conn, error) { return h.dial(ctx, protoHTTP) }
	h.http1, h.http2 = newTransport(dial, instanceIdle, false), newTransport(dial, meshIdle, true)
	h.http2.HTTP2 = meshHTTP2()
	h.http2.HTTP2.SendPingTimeout, h.http2.HTTP2.PingTimeout = pingAfter, pingTimeout
	return h
}

// meshConn is an authenticated connection between proxies. It hides the
// *tls.Conn from net/http, which then speaks unencrypted HTTP/2 inside it.
type meshConn struct {
	net.Conn
	fingerprint string // of the other end
}

func (c *meshConn) CloseWrite() error { return c.Conn.(*tls.Conn).CloseWrite() }

func (h *host) dial(ctx context.Context, protocol string) (net.Conn, error) {
	deadline := time.Now().Add(dialTimeout)
	dialer := tls.Dialer{
		NetDialer: &net.Dialer{Deadline: deadline},
		Config:    h.identity.tlsConfig(func(f string) bool { return f == h.fingerprint }, protocol),
	}
	conn, err := dialer.DialContext(ctx, "tcp", h.address)
	if err == nil {
		// In TLS 1.3 the client finishes before the server has checked its key. The
		// server's first byte confirms that, so that a rejection is a failure to connect.
		_ = conn.SetDeadline(deadline)
		if _, err = io.ReadFull(conn, make([]byte, 1)); err == nil {
			_ = conn.SetDeadline(time.Time{})
			h.down.Store(false)
			return &meshConn{conn, h.fingerprint}, nil
		}
		_ = conn.Close()
	}
	if ctx.Err() == nil {
		h.down.Store(true)
	}
	return nil, &failure{kind: undelivered, message: "cannot connect to the service's host", cause: err}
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
	conn := tls.Server(raw, s.meshTLS)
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
	client := &meshConn{conn, fingerprint(state.PeerCertificates[0])}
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

package consensus

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/connlimit"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

const (
	handshakeTimeout = 10 * time.Second
	// maxUnauthenticated limits the open connections without a verified certificate. It is large because an
	// entire fleet may connect at the same time, and each costs only a few kilobytes.
	maxUnauthenticated = 4096
	acceptBackoff      = 100 * time.Millisecond
	// maxRefusalLogs limits the log lines per minute about failed handshakes, so that unauthenticated clients
	// cannot fill the disk.
	maxRefusalLogs = 60
)

// Mux is the node port: one listener that routes connections by the protocol negotiated in the TLS handshake.
// The handshake also checks that the peer may use that protocol.
//   - slipway-raft/1 goes to Raft, and requires a coordinator's certificate.
//   - h2 goes to HTTP, and requires a node's certificate.
//   - slipway-join/1 goes to Join. Its certificate is optional and unverified.
//
// A connection without a verified certificate may be closed to admit a newer one.
type Mux struct {
	ln              net.Listener
	tls             *tls.Config
	src             *pki.Source
	log             *slog.Logger
	unauthenticated *connlimit.Limiter
	raft            *protocolListener
	http            *protocolListener
	join            *protocolListener

	mu          sync.Mutex
	open        map[*portConn]struct{}
	refusals    int // failed handshakes since windowStart
	windowStart time.Time
}

// portConn is a connection that the Mux tracks for Expel. It lies below the TLS layer, because http.Server
// requires a *tls.Conn.
type portConn struct {
	net.Conn
	mux         *Mux
	releaseSlot func()       // frees its slot in the limit on unauthenticated connections
	peer        pki.Identity // zero without a certificate; set before the connection is added to open
}

// Close untracks and closes the connection.
func (c *portConn) Close() error {
	c.mux.mu.Lock()
	delete(c.mux.open, c)
	c.mux.mu.Unlock()
	c.releaseSlot()
	return c.Conn.Close()
}

// NewMux takes ownership of ln. It accepts no connections before Run.
func NewMux(ln net.Listener, src *pki.Source, log *slog.Logger) *Mux {
	return &Mux{
		open: map[*portConn]struct{}{}, ln: ln, src: src, tls: src.ServerConfig(pki.NodeRules()...), log: log,
		unauthenticated: connlimit.New(maxUnauthenticated),
		raft:            newProtocolListener(ln.Addr()), http: newProtocolListener(ln.Addr()), join: newProtocolListener(ln.Addr()),
	}
}

// Addr returns the address of the node port.
func (m *Mux) Addr() net.Addr { return m.ln.Addr() }

// Raft returns the listener of the members' raft connections.
func (m *Mux) Raft() net.Listener { return m.raft }

// HTTP returns the listener for an http.Server: its connections are *tls.Conn
// that have agreed on h2.
func (m *Mux) HTTP() net.Listener { return m.http }

// Join returns the listener for the http.Server that lets nodes join: its
// connections are encrypted, but their clients have no identity. Each is a *pki.JoinConn.
func (m *Mux) Join() net.Listener { return m.join }

// Expel closes the connections of every peer for which refuse returns an error. To refuse new connections,
// use pki.Source.Refuse.
func (m *Mux) Expel(refuse func(pki.Identity) error) {
	m.mu.Lock()
	var out []*portConn
	for c := range m.open {
		if err := refuse(c.peer); err != nil {
			m.log.Info("node port: connection ended", "peer", c.peer.String(), "err", err)
			out = append(out, c)
		}
	}
	m.mu.Unlock()
	for _, c := range out {
		_ = c.Close() // the connection is discarded either way
	}
}

// Run accepts connections until ctx ends, and closes the listeners.
func (m *Mux) Run(ctx context.Context) error {
	tasks := lifecycle.NewTasks(ctx)
	stop := context.AfterFunc(ctx, func() { _ = m.ln.Close() })
	defer stop()
	var failed error
	for failed == nil && ctx.Err() == nil {
		conn, err := m.ln.Accept()
		if err != nil {
			failed = m.acceptFailed(ctx, err)
			continue
		}
		inner := &portConn{Conn: conn, mux: m, releaseSlot: m.unauthenticated.Add(conn)}
		if !tasks.Go("handshake", func(ctx context.Context) { m.serve(ctx, inner) }) {
			_ = inner.Close()
		}
	}
	_, _, _, _ = m.raft.Close(), m.http.Close(), m.join.Close(), m.ln.Close()
	if ctx.Err() != nil {
		failed = nil
	}
	return errors.Join(failed, tasks.Stop())
}

// acceptFailed returns the error if the listener is closed. After other errors, such as running out of file
// descriptors, it pauses and returns nil.
func (m *Mux) acceptFailed(ctx context.Context, err error) error {
	if errors.Is(err, net.ErrClosed) {
		return err
	}
	m.log.Warn("node port: cannot accept a connection", "err", err)
	timer := time.NewTimer(acceptBackoff)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return nil
}

// logRefusal logs a failed handshake, at debug level once maxRefusalLogs is exceeded.
func (m *Mux) logRefusal(from net.Addr, err error) {
	m.mu.Lock()
	if now := time.Now(); now.Sub(m.windowStart) > time.Minute {
		m.windowStart, m.refusals = now, 0
	}
	m.refusals++
	level := slog.LevelInfo
	if m.refusals > maxRefusalLogs {
		level = slog.LevelDebug
	}
	m.mu.Unlock()
	m.log.Log(noContext, level, "node port: connection refused", "from", from.String(), "err", err)
}

func (m *Mux) serve(ctx context.Context, inner *portConn) {
	conn := tls.Server(inner, m.tls)
	handshakeCtx, cancel := context.WithTimeout(ctx, handshakeTimeout)
	defer cancel()
	if err := conn.HandshakeContext(handshakeCtx); err != nil {
		m.logRefusal(inner.RemoteAddr(), err)
		_ = inner.Close()
		return
	}
	cs := conn.ConnectionState()
	if peer, err := pki.PeerIdentity(&cs); err == nil {
		inner.peer = peer
		m.mu.Lock()
		m.open[inner] = struct{}{}
		m.mu.Unlock()
		inner.releaseSlot()
		// Check again, because Expel misses a peer that was removed between its handshake and now.
		if err := m.src.Admit(peer); err != nil {
			_ = conn.Close()
			return
		}
	}
	switch cs.NegotiatedProtocol {
	case pki.ProtoRaft:
		m.raft.deliver(ctx, conn)
	case pki.ProtoJoin:
		// Hide the *tls.Conn: http.Server closes one with an unknown protocol instead of using HTTP/1.1.
		m.join.deliver(ctx, &pki.JoinConn{Conn: conn, Unverified: cs.PeerCertificates})
	default:
		m.http.deliver(ctx, conn)
	}
}

// protocolListener is the net.Listener of one protocol.
type protocolListener struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newProtocolListener(addr net.Addr) *protocolListener {
	return &protocolListener{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (b *protocolListener) deliver(ctx context.Context, conn net.Conn) {
	select {
	case b.conns <- conn:
	case <-b.closed:
		_ = conn.Close()
	case <-ctx.Done():
		_ = conn.Close()
	}
}

func (b *protocolListener) Accept() (net.Conn, error) {
	select {
	case c := <-b.conns:
		return c, nil
	case <-b.closed:
		return nil, net.ErrClosed
	}
}

func (b *protocolListener) Close() error {
	b.once.Do(func() { close(b.closed) })
	return nil
}

func (b *protocolListener) Addr() net.Addr { return b.addr }

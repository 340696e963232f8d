package consensus

import (
	"context"
	"crypto/tls"
	"errors"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/shared/base/httptransport"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	// peerPing is both the idle time before a connection is pinged and the ping's timeout.
	peerPing = 5 * time.Second
	peerIdle = time.Minute
)

// peers is the HTTP transport to the other members' node ports. URLs have the form https://<node id>/. The
// dialer resolves the ID and requires that node's certificate.
type peers struct {
	dialer memberDialer
	addrs  func(raft.ServerID) []string
	http   *http.Transport

	// Connections are tracked because CloseIdleConnections leaves those that are busy or in a handshake, each
	// with a goroutine.
	mu     sync.Mutex
	conns  map[*peerConn]struct{}
	closed bool
}

func newPeers(cfg Config, dir *resolver) *peers {
	p := &peers{addrs: dir.candidates, conns: map[*peerConn]struct{}{}}
	p.dialer = memberDialer{src: cfg.TLS, raw: cfg.Dial, track: p.track}
	p.http = httptransport.New(&http.Transport{
		DialTLSContext: p.dial, ForceAttemptHTTP2: true, IdleConnTimeout: peerIdle,
		// Otherwise every call that finds no connection with a free stream dials its own, and
		// a new leader starts with thousands of handshakes. Connections that have reached
		// their stream limit do not count.
		MaxConnsPerHost:    1,
		DisableCompression: true, // forwarded bodies pass through unchanged
		HTTP2:              &http.HTTP2Config{SendPingTimeout: peerPing, PingTimeout: peerPing},
	})
	return p
}

func (p *peers) dial(ctx context.Context, _, host string) (net.Conn, error) {
	node, _, _ := strings.Cut(host, ":")
	conn, err := p.dialer.dial(ctx, node, pki.ProtoHTTP, p.addrs(raft.ServerID(node)))
	if err != nil {
		return nil, unsent{err}
	}
	return conn, nil
}

type peerConn struct {
	net.Conn
	owner *peers
}

func (c *peerConn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.conns, c)
	c.owner.mu.Unlock()
	return c.Conn.Close()
}

func (p *peers) track(conn net.Conn) (net.Conn, error) {
	c := &peerConn{Conn: conn, owner: p}
	p.mu.Lock()
	closed := p.closed
	if !closed {
		p.conns[c] = struct{}{}
	}
	p.mu.Unlock()
	if closed {
		return nil, errors.Join(net.ErrClosed, conn.Close())
	}
	return c, nil
}

func (p *peers) close() {
	p.mu.Lock()
	p.closed = true
	open := slices.Collect(maps.Keys(p.conns))
	p.mu.Unlock()
	p.http.CloseIdleConnections()
	for _, c := range open {
		_ = c.Close() // may have ended already
	}
}

// Transport carries requests to other members: the host of a request's URL is a
// node id, its scheme https. It is closed with the node.
func (n *Node) Transport() http.RoundTripper { return n.peers.http }

// Members is middleware that admits only coordinators of this cluster. It checks the certificate on every
// request, because a connection can outlive its member's removal.
func (n *Node) Members(next http.Handler) http.Handler {
	errorWriter := connect.NewErrorWriter()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := n.admit(r.TLS); err != nil {
			if werr := errorWriter.Write(w, r, wire.ToConnect(err)); werr != nil {
				n.cfg.Log.Debug("the caller of a refused request disconnected", "err", werr)
			}
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (n *Node) admit(cs *tls.ConnectionState) error {
	identity, err := pki.PeerIdentity(cs)
	switch {
	case err != nil:
		return err
	case identity.Role != pki.RoleCoordinator:
		return ci.Errorf(ci.Forbidden, "%s is not a coordinator", identity)
	case identity.Cluster != n.cfg.ClusterID:
		return ci.Errorf(ci.Forbidden, "%s belongs to a different cluster than %s", identity, n.cfg.ClusterID)
	}
	return n.cfg.TLS.Admit(identity)
}

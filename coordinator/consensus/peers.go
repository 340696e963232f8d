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
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/pki"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	// peerPing is when a silent connection with calls on it is asked whether it
	// lives, and how long it may take to answer.
	peerPing = 5 * time.Second
	peerIdle = time.Minute
)

// peers carries calls to the other members' node ports. A member is addressed
// by its id, https://<node id>/, wherever it is at the moment; the certificate
// found there must be its own.
type peers struct {
	to    memberDialer
	where func(raft.ServerID) []string
	http  *http.Transport

	// The trap: a transport that is told to close its idle connections leaves
	// those that are busy or still shaking hands, each with a goroutine.
	mu     sync.Mutex
	conns  map[*peerConn]struct{}
	closed bool
}

func newPeers(cfg Config, dir *directory) *peers {
	p := &peers{where: dir.candidates, conns: map[*peerConn]struct{}{}}
	p.to = memberDialer{src: cfg.TLS, raw: cfg.Dial, count: p.count}
	p.http = &http.Transport{
		DialTLSContext: p.dial, ForceAttemptHTTP2: true, IdleConnTimeout: peerIdle,
		// Otherwise every call that finds no connection with a free stream dials its own, and
		// a new leader starts with thousands of handshakes. Connections that have reached
		// their stream limit do not count.
		MaxConnsPerHost:    1,
		DisableCompression: true, // what is handed on is handed on as it is
		HTTP2:              &http.HTTP2Config{SendPingTimeout: peerPing, PingTimeout: peerPing},
	}
	return p
}

func (p *peers) dial(ctx context.Context, _, host string) (net.Conn, error) {
	node, _, _ := strings.Cut(host, ":")
	conn, err := p.to.dial(ctx, node, pki.ProtoHTTP, p.where(raft.ServerID(node)))
	if err != nil {
		return nil, unsent{err}
	}
	return conn, nil
}

type peerConn struct {
	net.Conn
	of *peers
}

func (c *peerConn) Close() error {
	c.of.mu.Lock()
	delete(c.of.conns, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}

func (p *peers) count(conn net.Conn) (net.Conn, error) {
	c := &peerConn{Conn: conn, of: p}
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

// Members lets through only what another coordinator of this cluster asks, and
// looks at the certificate of each request: a connection outlives the removal
// of the member that opened it.
func (n *Node) Members(next http.Handler) http.Handler {
	say := connect.NewErrorWriter()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := n.admit(r.TLS); err != nil {
			if werr := say.Write(w, r, wire.ToConnect(err)); werr != nil {
				n.cfg.Log.Debug("a refused call is gone", "err", werr)
			}
			return
		}
		next.ServeHTTP(w, r)
	})
}

func (n *Node) admit(cs *tls.ConnectionState) error {
	who, err := pki.PeerIdentity(cs)
	switch {
	case err != nil:
		return err
	case who.Role != pki.RoleCoordinator:
		return ci.Errorf(ci.Forbidden, "%s is no coordinator", who)
	case who.Cluster != n.cfg.ClusterID:
		return ci.Errorf(ci.Forbidden, "%s is of another cluster than %s", who, n.cfg.ClusterID)
	}
	return n.cfg.TLS.Admit(who)
}

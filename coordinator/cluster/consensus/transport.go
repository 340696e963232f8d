package consensus

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

const (
	transportTimeout = 10 * time.Second
	transportPool    = 3
	// dialTimeout limits one connection attempt to one address.
	dialTimeout = 3 * time.Second
)

// stream is Raft's stream layer over mutual TLS. It tracks its connections and closes them in Close, because
// Raft's transport leaves them open, with a goroutine reading each inbound one.
type stream struct {
	ctx context.Context // ends with the node; raft.StreamLayer.Dial takes no context
	ln  net.Listener
	src *pki.Source
	// raw dials the connection below TLS.
	raw func(ctx context.Context, network, addr string) (net.Conn, error)
	dir *resolver

	mu     sync.Mutex
	conns  map[*trackedConn]struct{}
	closed bool
}

func newStream(ctx context.Context, cfg Config, dir *resolver) *stream {
	return &stream{ctx: ctx, ln: cfg.Listener, src: cfg.TLS, raw: cfg.Dial, dir: dir, conns: make(map[*trackedConn]struct{})}
}

// trackedConn is a connection that its stream closes at shutdown.
type trackedConn struct {
	net.Conn
	owner *stream
}

func (c *trackedConn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.conns, c)
	c.owner.mu.Unlock()
	return c.Conn.Close()
}

func (s *stream) track(conn net.Conn) (net.Conn, error) {
	c := &trackedConn{Conn: conn, owner: s}
	s.mu.Lock()
	closed := s.closed
	if !closed {
		s.conns[c] = struct{}{}
	}
	s.mu.Unlock()
	if closed {
		return nil, errors.Join(net.ErrClosed, conn.Close())
	}
	return c, nil
}

func (s *stream) Accept() (net.Conn, error) {
	conn, err := s.ln.Accept()
	if err != nil {
		return nil, err
	}
	return s.track(conn)
}

func (s *stream) Addr() net.Addr { return s.ln.Addr() }

func (s *stream) Close() error {
	s.mu.Lock()
	s.closed = true
	open := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range open {
		_ = c.Close() // may have ended already
	}
	return s.ln.Close()
}

// Dial connects to the node in address, which has the form "<node id>@<host:port>". It also tries the node's
// other known addresses.
func (s *stream) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	node, addr, found := strings.Cut(string(address), "@")
	if !found {
		node, addr = "", string(address)
	}
	addrs := []string{addr}
	for _, other := range s.dir.candidates(raft.ServerID(node)) {
		if other != addr {
			addrs = append(addrs, other)
		}
	}
	ctx, cancel := context.WithTimeout(s.ctx, timeout)
	defer cancel()
	d := memberDialer{src: s.src, raw: s.raw, track: s.track}
	return d.dial(ctx, node, pki.ProtoRaft, addrs)
}

// resolver maps member IDs to their current addresses for the transports.
type resolver struct {
	resolve func(nodeID string) (addr string, ok bool) // may be nil
	raft    atomic.Pointer[raft.Raft]                  // set after the transport is in use
}

// candidates returns a member's possible addresses: first the one from gossip, then the one in the Raft
// configuration. The second may be out of date, but any holder of the gossip key can falsify the first.
func (d *resolver) candidates(node raft.ServerID) []string {
	var addrs []string
	if d.resolve != nil {
		if addr, ok := d.resolve(string(node)); ok {
			addrs = append(addrs, addr)
		}
	}
	r := d.raft.Load()
	if r == nil {
		return addrs
	}
	f := r.GetConfiguration()
	if f.Error() != nil {
		return addrs // shut down
	}
	for _, s := range f.Configuration().Servers {
		if addr := unqualified(s.Address); s.ID == node && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}

// ServerAddr returns the likeliest address of a member.
func (d *resolver) ServerAddr(node raft.ServerID) (raft.ServerAddress, error) {
	addrs := d.candidates(node)
	if len(addrs) == 0 {
		return "", fmt.Errorf("member %s is not known", node)
	}
	return qualified(node, addrs[0]), nil
}

// unqualified returns address without its "<node id>@" prefix.
func unqualified(address raft.ServerAddress) string {
	if _, addr, ok := strings.Cut(string(address), "@"); ok {
		return addr
	}
	return string(address)
}

// memberDialer connects to members.
type memberDialer struct {
	src   *pki.Source
	raw   func(ctx context.Context, network, addr string) (net.Conn, error)
	track func(net.Conn) (net.Conn, error)
}

// dial returns the first connection to one of addrs that authenticates as the member. It tries them
// concurrently, so that an address that drops packets cannot delay an election.
func (d memberDialer) dial(ctx context.Context, node, proto string, addrs []string) (conn *tls.Conn, err error) {
	type reply struct {
		conn *tls.Conn
		err  error
	}
	replies := make(chan reply, len(addrs))
	tries := lifecycle.NewTasks(ctx)
	for _, addr := range addrs {
		started := tries.Go("dial", func(ctx context.Context) {
			conn, err := d.dialAddr(ctx, node, proto, addr)
			if err != nil {
				err = fmt.Errorf("at %s: %w", addr, err)
			}
			replies <- reply{conn, err}
		})
		if !started {
			replies <- reply{err: context.Cause(ctx)}
		}
	}
	failed := fmt.Errorf("cannot reach member %s", node)
	if len(addrs) == 0 {
		failed = fmt.Errorf("member %s is not known", node)
	}
	for range addrs {
		r := <-replies
		if conn = r.conn; conn != nil {
			break
		}
		failed = fmt.Errorf("%w; %w", failed, r.err)
	}
	err = tries.Stop()
	close(replies)
	for late := range replies {
		if late.conn != nil {
			_ = late.conn.Close() // one is enough
		}
	}
	if conn == nil {
		return nil, errors.Join(failed, err)
	}
	return conn, err
}

// dialAddr connects to addr and requires the node's own certificate, so that one member cannot impersonate
// another at a reused address.
func (d memberDialer) dialAddr(ctx context.Context, node, proto, addr string) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	raw, err := d.raw(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if raw, err = d.track(raw); err != nil {
		return nil, err
	}
	config := d.src.ClientConfig(pki.RoleCoordinator, node, proto)
	config.NextProtos = append(config.NextProtos, memberHint)
	conn := tls.Client(raw, config)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, errors.Join(err, raw.Close())
	}
	return conn, nil
}

func qualified(node raft.ServerID, addr string) raft.ServerAddress {
	return raft.ServerAddress(string(node) + "@" + addr)
}

// diskAwareTransport stops sending heartbeats and entries while the local disk hangs, which causes an
// election. Raft's heartbeats do not touch the disk, so a leader that cannot write would otherwise stay the
// leader and block all writes. It also reports acknowledged entries to notices.
type diskAwareTransport struct {
	*raft.NetworkTransport
	hangs   func() bool // reports whether the disk hangs
	notices *notices
}

var errDiskHangs = errors.New("this coordinator's disk is not responding, so it gives up leadership")

// AppendEntries implements raft.Transport.
func (c *diskAwareTransport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if c.hangs() {
		return errDiskHangs
	}
	err := c.NetworkTransport.AppendEntries(id, target, args, resp)
	if err == nil && resp.Success {
		c.notices.acknowledged(id, target, args)
	}
	return err
}

func newTransport(ctx context.Context, cfg Config, dir *resolver) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider: dir,
		Stream:                newStream(ctx, cfg, dir),
		Logger:                newRaftLog(cfg.Log, "raft-net"),
		MaxPool:               transportPool,
		Timeout:               transportTimeout,
		// Disable pipelining. Raft's pipeline deadlocks if a follower rejects one request while the next is
		// being sent: that follower then gets only heartbeats, and Shutdown blocks. Only one entry is in
		// flight anyway.
		MaxRPCsInFlight: 1,
	})
}

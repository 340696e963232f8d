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
	"github.com/slipway-ci/slipway/shared/lifecycle"
	"github.com/slipway-ci/slipway/shared/pki"
)

const (
	transportTimeout = 10 * time.Second
	transportPool    = 3
	// dialWithin bounds one try at one address.
	dialWithin = 3 * time.Second
)

// stream is raft's stream layer over mutual TLS. Raft's transport leaves its
// connections open when it is closed, with a goroutine reading each that comes
// in; so they are counted here, and closed with the stream.
type stream struct {
	ctx context.Context // ends with the node: raft's seam has none for dialling
	ln  net.Listener
	src *pki.Source
	// raw makes connections.
	raw func(ctx context.Context, network, addr string) (net.Conn, error)
	dir *directory

	mu     sync.Mutex
	conns  map[*counted]struct{}
	closed bool
}

func newStream(ctx context.Context, cfg Config, dir *directory) *stream {
	return &stream{ctx: ctx, ln: cfg.Listener, src: cfg.TLS, raw: cfg.Dial, dir: dir, conns: make(map[*counted]struct{})}
}

// counted is a connection of a stream.
type counted struct {
	net.Conn
	of *stream
}

func (c *counted) Close() error {
	c.of.mu.Lock()
	delete(c.of.conns, c)
	c.of.mu.Unlock()
	return c.Conn.Close()
}

func (s *stream) count(conn net.Conn) (net.Conn, error) {
	c := &counted{Conn: conn, of: s}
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
	return s.count(conn)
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

// Dial connects to the node named in address, which is "<node id>@<host:port>"
// as directory makes them, there or wherever else it may be.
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
	d := memberDialer{src: s.src, raw: s.raw, count: s.count}
	return d.dial(ctx, node, pki.ProtoRaft, addrs)
}

// directory tells raft's transport where a member is now.
type directory struct {
	resolve func(nodeID string) (addr string, ok bool) // may be nil
	raft    atomic.Pointer[raft.Raft]                  // set after the transport is in use
}

// candidates returns where a member may be: what resolve knows comes before the
// address in raft's own configuration, which is that of the day the member
// joined. Gossip is a hint that anyone with its key can spoil, so the other one
// is worth a try too.
func (d *directory) candidates(node raft.ServerID) []string {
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
func (d *directory) ServerAddr(node raft.ServerID) (raft.ServerAddress, error) {
	addrs := d.candidates(node)
	if len(addrs) == 0 {
		return "", fmt.Errorf("member %s is not known", node)
	}
	return qualified(node, addrs[0]), nil
}

// unqualified is the reverse of qualified.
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
	count func(net.Conn) (net.Conn, error)
}

// dial connects to the one of addrs where the member itself answers. All are tried at
// once: an address that the network swallows must not hold up an election.
func (d memberDialer) dial(ctx context.Context, node, proto string, addrs []string) (conn *tls.Conn, err error) {
	type reply struct {
		conn *tls.Conn
		err  error
	}
	replies := make(chan reply, len(addrs))
	tries := lifecycle.NewTasks(ctx)
	for _, addr := range addrs {
		started := tries.Go("dial", func(ctx context.Context) {
			conn, err := d.try(ctx, node, proto, addr)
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

// try checks that the certificate found at addr is that very node's, so that a
// reused address never lets one member speak for another.
func (d memberDialer) try(ctx context.Context, node, proto, addr string) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, dialWithin)
	defer cancel()
	raw, err := d.raw(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	if raw, err = d.count(raw); err != nil {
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

// candid is raft's transport of a node that says when its disk hangs. Raft's heartbeats
// do not wait for the disk: a leader that cannot write any more would stay the leader, and
// nothing could be changed until its disk comes back. Silent, it is one no more.
type candid struct {
	*raft.NetworkTransport
	hangs   func() bool // the disk
	notices *notices
}

var errDiskHangs = errors.New("the disk of this coordinator does not answer, so it leads no more")

// AppendEntries implements raft.Transport.
func (c *candid) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if c.hangs() {
		return errDiskHangs
	}
	err := c.NetworkTransport.AppendEntries(id, target, args, resp)
	if err == nil && resp.Success {
		c.notices.acknowledged(id, target, args)
	}
	return err
}

func newTransport(ctx context.Context, cfg Config, dir *directory) *raft.NetworkTransport {
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider: dir,
		Stream:                newStream(ctx, cfg, dir),
		Logger:                newRaftLog(cfg.Log, "raft-net"),
		MaxPool:               transportPool,
		Timeout:               transportTimeout,
		// The trap: raft's pipeline of two requests stands still for ever when a
		// follower refuses one while the next is being sent. That follower then gets
		// heartbeats and no entry any more, and Shutdown waits for it. There is one
		// entry in flight here anyway.
		MaxRPCsInFlight: 1,
	})
}

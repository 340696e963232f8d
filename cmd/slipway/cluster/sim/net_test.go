package sim

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// network is TCP in memory, between hosts that have names. What is cut is not
// lost: like TCP, which sends again, it delivers what was held once the way is
// free, unless somebody has given up by then. That is also what makes a frozen
// process: nothing goes in or out, and all of it does later.
//
//	write -> segments of the flow -> (cut or frozen: held) -> (delay) -> read
type network struct {
	delay time.Duration // of every segment, between hosts

	mu      sync.Mutex
	ports   map[string]*port   // by address
	cuts    map[way]int        // how often it was cut
	frozen  map[string]bool    // by host
	conns   map[*conn]struct{} // ends that are open
	closed  bool
	changed chan struct{} // closed at the next change of what is held
}

// way is one direction between two hosts.
type way struct{ from, to string }

func newNetwork(delay time.Duration) *network {
	return &network{
		delay: delay, ports: map[string]*port{}, cuts: map[way]int{}, frozen: map[string]bool{},
		conns: map[*conn]struct{}{}, changed: make(chan struct{}),
	}
}

func (n *network) holds(w way) bool { return n.cuts[w] > 0 || n.frozen[w.from] || n.frozen[w.to] }

// cut takes ways away; heal gives them back. Cuts count.
func (n *network) cut(ways ...way) (heal func()) {
	n.change(func() {
		for _, w := range ways {
			n.cuts[w]++
		}
	})
	return sync.OnceFunc(func() {
		n.change(func() {
			for _, w := range ways {
				n.cuts[w]--
			}
		})
	})
}

// freeze holds everything of a host. Others can still connect to it, as they can
// to a stopped process, and wait.
func (n *network) freeze(host string, on bool) { n.change(func() { n.frozen[host] = on }) }

func (n *network) change(edit func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	edit()
	for c := range n.conns {
		for _, f := range []*flow{c.in, c.out} {
			f.hold(n.holds(f.way))
		}
	}
	close(n.changed)
	n.changed = make(chan struct{})
}

// close ends what is being dialled: http.Transport dials on when nobody waits for
// the connection any more.
func (n *network) close() { n.change(func() { n.closed = true }) }

// crash closes everything that a host's process has open.
func (n *network) crash(host string) {
	n.mu.Lock()
	var gone []io.Closer
	for _, p := range n.ports {
		if p.host == host {
			gone = append(gone, p)
		}
	}
	for c := range n.conns {
		if c.out.way.from == host {
			gone = append(gone, c)
		}
	}
	n.mu.Unlock()
	for _, c := range gone {
		_ = c.Close() // may have been closed by its owner
	}
}

// addr is a net.Addr.
type addr string

func (addr) Network() string  { return "tcp" }
func (a addr) String() string { return string(a) }

// port is a net.Listener.
type port struct {
	net     *network
	host    string
	addr    addr
	backlog chan *conn
	closed  chan struct{}
	once    sync.Once
}

const backlog = 128

// listen opens the port of a host at "<host>:7000".
func (n *network) listen(host string) (*port, error) {
	p := &port{net: n, host: host, addr: addr(nodeAddr(host)), backlog: make(chan *conn, backlog), closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.ports[string(p.addr)] != nil {
		return nil, fmt.Errorf("listen %s: %w", p.addr, syscall.EADDRINUSE)
	}
	n.ports[string(p.addr)] = p
	return p, nil
}

func nodeAddr(host string) string { return host + ":7000" }

func (p *port) Accept() (net.Conn, error) {
	select {
	case c := <-p.backlog:
		return c, nil
	case <-p.closed:
		return nil, net.ErrClosed
	}
}

func (p *port) Addr() net.Addr { return p.addr }

func (p *port) Close() error {
	p.once.Do(func() {
		close(p.closed)
		p.net.mu.Lock()
		delete(p.net.ports, string(p.addr))
		p.net.mu.Unlock()
		for {
			select {
			case c := <-p.backlog:
				_ = c.Close()
			default:
				return
			}
		}
	})
	return nil
}

// dialPatience is how long Linux tries to connect.
const dialPatience = 127 * time.Second

// dial returns how a host connects. It waits while the way is cut.
func (n *network) dial(from string) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		to, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeoutCause(ctx, dialPatience, syscall.ETIMEDOUT)
		defer cancel()
		for {
			c, changed, err := n.connect(way{from, to}, address)
			if c != nil || err != nil {
				return c, err
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return nil, fmt.Errorf("dial %s: %w", address, context.Cause(ctx))
			}
		}
	}
}

// connect makes a connection, or returns what to wait for.
func (n *network) connect(w way, address string) (net.Conn, <-chan struct{}, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	back := way{w.to, w.from}
	if n.closed {
		return nil, nil, net.ErrClosed
	}
	if n.cuts[w] > 0 || n.cuts[back] > 0 || n.frozen[w.from] {
		return nil, n.changed, nil
	}
	p := n.ports[address]
	if p == nil {
		return nil, nil, fmt.Errorf("dial %s: %w", address, syscall.ECONNREFUSED)
	}
	out, in := newFlow(n, w), newFlow(n, back)
	here := &conn{local: addr(w.from + ":0"), remote: p.addr, in: in, out: out}
	there := &conn{local: p.addr, remote: here.local, in: out, out: in}
	select {
	case p.backlog <- there:
	default:
		return nil, nil, fmt.Errorf("dial %s: %w", address, syscall.ECONNREFUSED)
	}
	n.conns[here], n.conns[there] = struct{}{}, struct{}{}
	return here, nil, nil
}

// conn is one end of a connection.
type conn struct {
	local, remote addr
	in, out       *flow
	once          sync.Once
}

func (c *conn) Read(p []byte) (int, error)  { return c.in.read(p) }
func (c *conn) Write(p []byte) (int, error) { return c.out.write(p) }
func (c *conn) LocalAddr() net.Addr         { return c.local }
func (c *conn) RemoteAddr() net.Addr        { return c.remote }

func (c *conn) Close() error {
	err := error(net.ErrClosed)
	c.once.Do(func() {
		err = nil
		c.in.close(false)
		c.out.close(true)
		n := c.in.net
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.conns, c)
	})
	return err
}

func (c *conn) SetDeadline(t time.Time) error {
	return errors.Join(c.SetReadDeadline(t), c.SetWriteDeadline(t))
}

func (c *conn) SetReadDeadline(t time.Time) error {
	c.in.reads.set(c.in, t, &c.in.abandoned)
	return nil
}

func (c *conn) SetWriteDeadline(t time.Time) error {
	c.out.writes.set(c.out, t, &c.out.ended)
	return nil
}

// window is how much a flow takes before its writer has to wait, in bytes.
const window = 4 << 20

// flow is one direction of a connection.
type flow struct {
	net *network
	way way

	mu            sync.Mutex
	news          *sync.Cond
	segments      []segment
	size          int
	held          bool
	ended         bool // by the writer
	abandoned     bool // by the reader
	reads, writes deadline
	timer         *time.Timer // of a delayed segment
}

type segment struct {
	at   time.Time // of its arrival
	data []byte
}

func newFlow(n *network, w way) *flow {
	f := &flow{net: n, way: w, held: n.holds(w)}
	f.news = sync.NewCond(&f.mu)
	return f
}

func (f *flow) hold(on bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.held != on {
		f.held = on
		f.news.Broadcast()
	}
}

func (f *flow) close(writer bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if writer {
		f.ended = true
		f.writes.stop()
	} else {
		f.abandoned = true
		f.reads.stop()
		if f.timer != nil {
			f.timer.Stop()
		}
	}
	f.news.Broadcast()
}

func (f *flow) read(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for {
		switch {
		case f.abandoned:
			return 0, net.ErrClosed
		case f.reads.over():
			return 0, os.ErrDeadlineExceeded
		case !f.held && len(f.segments) > 0 && f.arrived():
			s := &f.segments[0]
			n := copy(p, s.data)
			if s.data = s.data[n:]; len(s.data) == 0 {
				f.segments = f.segments[1:]
			}
			if f.size -= n; f.size < window && f.size+n >= window {
				f.news.Broadcast()
			}
			return n, nil
		case !f.held && len(f.segments) == 0 && f.ended:
			return 0, io.EOF
		}
		f.news.Wait()
	}
}

// arrived reports whether the first segment is here by now; if not, a timer
// wakes who waits for it.
func (f *flow) arrived() bool {
	left := time.Until(f.segments[0].at)
	if left <= 0 {
		return true
	}
	if f.timer == nil {
		f.timer = time.AfterFunc(left, f.wake)
	} else {
		f.timer.Reset(left)
	}
	return false
}

func (f *flow) wake() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.news.Broadcast()
}

func (f *flow) write(p []byte) (int, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for f.size >= window && !f.ended && !f.abandoned && !f.writes.over() {
		f.news.Wait()
	}
	switch {
	case f.ended:
		return 0, net.ErrClosed
	case f.writes.over():
		return 0, os.ErrDeadlineExceeded
	case f.abandoned && !f.held:
		return 0, syscall.EPIPE
	case f.abandoned:
		return len(p), nil // the reset has not come through
	}
	s := segment{data: append([]byte(nil), p...)}
	if f.net.delay > 0 {
		s.at = time.Now().Add(f.net.delay)
	}
	f.segments = append(f.segments, s)
	f.size += len(p)
	f.news.Broadcast()
	return len(p), nil
}

// deadline is one of a flow, whose mutex guards it.
type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) set(f *flow, t time.Time, over *bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	d.stop()
	d.at = t
	if !t.IsZero() && !*over {
		if d.timer == nil {
			d.timer = time.AfterFunc(time.Until(t), f.wake)
		} else {
			d.timer.Reset(time.Until(t))
		}
	}
	f.news.Broadcast()
}

func (d *deadline) stop() {
	if d.timer != nil {
		d.timer.Stop()
	}
}

func (d *deadline) over() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

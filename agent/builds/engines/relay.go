package engines

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// maxFlows bounds the TCP connections, and separately the UDP clients, that one keeper relays.
	maxFlows = 1024
	dialWait = 5 * time.Second
	// udpIdle is how long a UDP client is remembered without a packet for it.
	udpIdle = 30 * time.Second
	// maxDatagram is the size of the largest UDP payload.
	maxDatagram = 64 << 10
)

// route carries traffic from an address in one network namespace to an address in another.
type route struct {
	network  string // tcp or udp
	from, to netns
	listen   string
	target   func() string
	// wait is how long a TCP connection waits for a target that refuses it.
	wait time.Duration
	// answer may reply to a UDP packet in place of the target. It returns nil otherwise.
	answer func(packet []byte) []byte
}

func fixed(addr string) func() string { return func() string { return addr } }

func (r route) dial(ctx context.Context) (net.Conn, error) {
	for deadline := time.Now().Add(r.wait); ; {
		conn, err := r.dialOnce(ctx)
		if !errors.Is(err, syscall.ECONNREFUSED) || !time.Now().Before(deadline) || !retry.Pause(ctx, 200*time.Millisecond) {
			return conn, err
		}
	}
}

func (r route) dialOnce(ctx context.Context) (conn net.Conn, err error) {
	// With an IP address, the dialer creates its socket on the calling thread.
	err = r.to.do(func() error {
		conn, err = (&net.Dialer{Timeout: dialWait}).DialContext(ctx, r.network, r.target())
		return err
	})
	return conn, err
}

// relays runs routes.
type relays struct {
	tasks    *lifecycle.Tasks
	tcp, udp chan struct{} // one element per flow
}

func newRelays(tasks *lifecycle.Tasks) *relays {
	return &relays{tasks: tasks, tcp: make(chan struct{}, maxFlows), udp: make(chan struct{}, maxFlows)}
}

// start listens for a route. Closing the result also ends the route's connections.
func (s *relays) start(r route) (listener io.Closer, err error) {
	var serve func(ctx context.Context)
	err = r.from.do(func() error {
		if r.network == "udp" {
			conn, err := net.ListenPacket("udp", r.listen)
			listener, serve = conn, func(ctx context.Context) { s.serveUDP(ctx, r, conn) }
			return err
		}
		l, err := net.Listen("tcp", r.listen)
		listener, serve = l, func(ctx context.Context) { s.serveTCP(ctx, r, l) }
		return err
	})
	if err != nil {
		return nil, err
	}
	running := s.tasks.Go("relay "+r.listen, func(ctx context.Context) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		context.AfterFunc(ctx, func() { _ = listener.Close() })
		serve(ctx)
	})
	if !running {
		return nil, errors.Join(errStopping, listener.Close())
	}
	return listener, nil
}

func (s *relays) serveTCP(ctx context.Context, r route, l net.Listener) {
	for {
		client, err := l.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) || !retry.Pause(ctx, 100*time.Millisecond) {
				return
			}
			continue
		}
		select {
		case s.tcp <- struct{}{}:
		default:
			_ = client.Close()
			continue
		}
		s.tasks.Go("connection", func(context.Context) {
			defer func() { <-s.tcp }()
			defer client.Close()
			if server, err := r.dial(ctx); err == nil {
				splice(ctx, client, server)
			}
		})
	}
}

// splice copies in both directions. Each direction ends by itself, so a half-close arrives.
func splice(ctx context.Context, a, b net.Conn) {
	closeBoth := func() {
		_ = a.Close()
		_ = b.Close()
	}
	defer closeBoth()
	defer context.AfterFunc(ctx, closeBoth)()
	var g errgroup.Group
	for _, way := range [][2]net.Conn{{a, b}, {b, a}} {
		g.Go(func() error {
			if _, err := io.Copy(way[0], way[1]); err != nil {
				closeBoth()
			} else if tcp, ok := way[0].(*net.TCPConn); ok {
				_ = tcp.CloseWrite()
			}
			return nil
		})
	}
	_ = g.Wait()
}

func (s *relays) serveUDP(ctx context.Context, r route, conn net.PacketConn) {
	var flows sync.Map // client address to net.Conn
	packet := make([]byte, maxDatagram)
	for {
		n, client, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}
		if r.answer != nil {
			if reply := r.answer(packet[:n]); reply != nil {
				_, _ = conn.WriteTo(reply, client)
				continue
			}
		}
		if known, ok := flows.Load(client.String()); ok {
			_, _ = known.(net.Conn).Write(packet[:n])
			continue
		}
		select {
		case s.udp <- struct{}{}:
		default:
			continue
		}
		server, err := r.dial(ctx)
		if err != nil {
			<-s.udp
			continue
		}
		flows.Store(client.String(), server)
		_, _ = server.Write(packet[:n])
		s.tasks.Go("datagrams", func(context.Context) {
			defer func() { <-s.udp }()
			defer server.Close()
			defer flows.Delete(client.String())
			defer context.AfterFunc(ctx, func() { _ = server.Close() })()
			r.returnDatagrams(server, conn, client)
		})
	}
}

// dnsLinger is how long a DNS client is remembered after an answer: a resolver uses a new port for
// each name, and may send a second query from it.
const dnsLinger = 2 * time.Second

func (r route) returnDatagrams(server net.Conn, conn net.PacketConn, client net.Addr) {
	packet := make([]byte, maxDatagram)
	for idle := udpIdle; server.SetReadDeadline(time.Now().Add(idle)) == nil; {
		n, err := server.Read(packet)
		if err != nil {
			return
		}
		_, _ = conn.WriteTo(packet[:n], client)
		if r.answer != nil {
			idle = dnsLinger
		}
	}
}

package jobports

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	dialTimeout = 5 * time.Second
	// acceptPause follows a failed accept, which usually means that no file descriptor is free.
	acceptPause = 100 * time.Millisecond
	// udpIdle is how long a UDP client is remembered without a reply for it.
	udpIdle     = 30 * time.Second
	maxDatagram = 64 << 10
)

// listen relays a route until the result is closed.
func (f *forwarder) listen(r route) (io.Closer, error) {
	if r.protocol == "udp" {
		conn, err := net.ListenUDP("udp", &net.UDPAddr{Port: int(r.port)})
		if err != nil {
			return nil, err
		}
		f.spawn(conn, func(context.Context) { f.relayUDP(conn, r) })
		return conn, nil
	}
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{Port: int(r.port)})
	if err != nil {
		return nil, err
	}
	f.spawn(listener, func(context.Context) { f.relayTCP(listener, r) })
	return listener, nil
}

func (f *forwarder) relayTCP(listener *net.TCPListener, r route) {
	for {
		client, err := listener.AcceptTCP()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			time.Sleep(acceptPause)
		default:
			f.spawn(client, func(ctx context.Context) { splice(ctx, client, r) })
		}
	}
}

// splice connects a client to the route's target. Each direction ends by itself, so a half-close arrives.
func splice(ctx context.Context, client *net.TCPConn, r route) {
	conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", r.target.String())
	if err != nil {
		return
	}
	server := conn.(*net.TCPConn)
	g, ctx := errgroup.WithContext(ctx)
	context.AfterFunc(ctx, func() {
		_ = client.Close()
		_ = server.Close()
	})
	g.Go(func() error { return copyStream(server, client) })
	g.Go(func() error { return copyStream(client, server) })
	_ = g.Wait() // both peers see the connection end
}

func copyStream(to, from *net.TCPConn) error {
	_, err := io.Copy(to, from)
	_ = to.CloseWrite() // the peer may be gone
	return err
}

func (f *forwarder) relayUDP(conn *net.UDPConn, r route) {
	var flows sync.Map // from a client's address to its *net.UDPConn
	packet := make([]byte, maxDatagram)
	for {
		n, client, err := conn.ReadFromUDP(packet)
		if err != nil {
			return
		}
		flow, known := flows.Load(client.String())
		if !known {
			server, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(r.target))
			if err != nil {
				continue
			}
			flow = server
			flows.Store(client.String(), server)
			f.spawn(server, func(context.Context) {
				defer flows.Delete(client.String())
				returnDatagrams(server, conn, client)
			})
		}
		_, _ = flow.(*net.UDPConn).Write(packet[:n]) // UDP may lose packets
	}
}

func returnDatagrams(server, conn *net.UDPConn, client *net.UDPAddr) {
	packet := make([]byte, maxDatagram)
	for {
		_ = server.SetReadDeadline(time.Now().Add(udpIdle)) // Read reports a closed connection
		n, err := server.Read(packet)
		if err != nil {
			return
		}
		_, _ = conn.WriteToUDP(packet[:n], client)
	}
}

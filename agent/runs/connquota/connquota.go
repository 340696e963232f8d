// Package connquota keeps one client from taking all connections of a process that
// serves many. It refuses the newest: what is open may be a stream in the middle of a
// build, and is never closed for another one (shared/base/connlimit does that to strangers).
package connquota

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
)

// Config says who may have how many connections.
type Config struct {
	Most int // open at once, by one peer
	// Peer names whose connection it is; "" is not counted. Nil: all are one peer's.
	Peer func(net.Conn) string
	// Type and Text are the body of the HTTP answer to one connection too many.
	Type, Text string
	Log        *slog.Logger
}

// Listener returns l, which takes no more connections of a peer than it may have.
func Listener(l net.Listener, cfg Config) net.Listener {
	return &listener{Listener: l, cfg: cfg, open: map[string]int{}, told: map[string]bool{}}
}

type listener struct {
	net.Listener
	cfg Config

	mu   sync.Mutex
	open map[string]int
	told map[string]bool // peers whose limit was logged since they had no connection
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	for {
		c, err := l.Listener.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return nil, err
		case err != nil:
			return nil, passing{err}
		}
		peer := "all"
		if l.cfg.Peer != nil {
			peer = l.cfg.Peer(c)
		}
		if peer == "" {
			return c, nil
		}
		if l.enter(peer) {
			return &conn{Conn: c, leave: sync.OnceFunc(func() { l.leave(peer) })}, nil
		}
		l.refuse(c)
	}
}

// passing is an error after which an HTTP server accepts on. By itself it does so only
// where descriptors are short: where memory was short once it would end for good, and
// with it what steps hold.
type passing struct{ error }

func (p passing) Unwrap() error { return p.error }

// Timeout and Temporary implement net.Error.
func (passing) Timeout() bool   { return false }
func (passing) Temporary() bool { return true }

func (l *listener) enter(peer string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open[peer] < l.cfg.Most {
		l.open[peer]++
		return true
	}
	if !l.told[peer] {
		l.told[peer] = true
		l.cfg.Log.Warn("a step has reached its connection limit; further connections are refused", "at", l.Addr(), "peer", peer, "connections", l.cfg.Most)
	}
	return false
}

func (l *listener) leave(peer string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open[peer]--; l.open[peer] == 0 {
		delete(l.open, peer)
		delete(l.told, peer)
	}
}

// refuse answers before it is asked: a client reads it as the answer to its request. It
// waits for nobody, since a new connection has room for so little.
func (l *listener) refuse(c net.Conn) {
	_, _ = fmt.Fprintf(c, "HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n%s",
		l.cfg.Type, len(l.cfg.Text), l.cfg.Text)
	_ = c.Close()
}

// conn is a connection that is counted.
type conn struct {
	net.Conn
	leave func()
}

// Close implements net.Conn.
func (c *conn) Close() error {
	defer c.leave()
	return c.Conn.Close()
}

// CloseWrite ends one direction: streams through a Docker socket need it, and HTTP
// servers, for a client to see its answer while it still sends.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return io.ErrClosedPipe
}

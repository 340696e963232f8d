package proxy

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

const (
	// lingerTime bounds how long the rest of a refused upload is read and discarded.
	lingerTime = 30 * time.Second
	// writeErrorDelay bounds how long a write error waits for the response. TLS also writes when it closes a connection that has no reader.
	writeErrorDelay = 5 * time.Second
)

// clientConn is an HTTP connection from the public or from a container.
type clientConn struct {
	*net.TCPConn
	tasks   *lifecycle.Tasks
	lingers atomic.Bool
}

func (s *server) newClientConn(conn net.Conn) *clientConn {
	return &clientConn{TCPConn: conn.(*net.TCPConn), tasks: s.tasks}
}

// lingerAfter keeps the request's connection open for reading after the response. Closing a socket
// with unread data resets it, and a client that is still sending reports that instead of the response.
func lingerAfter(req *http.Request) {
	conn := req.Context().Value(connKey{})
	switch c := conn.(type) {
	case *tls.Conn:
		conn = c.NetConn()
	case *peerConn:
		conn = c.clientConn
	}
	if c, ok := conn.(*clientConn); ok {
		c.lingers.Store(true)
	}
}

func (c *clientConn) Close() error {
	if c.lingers.Swap(false) && c.tasks.Go("linger", c.discardAndClose) {
		return nil
	}
	return c.TCPConn.Close()
}

func (c *clientConn) discardAndClose(ctx context.Context) {
	defer c.TCPConn.Close()
	defer context.AfterFunc(ctx, func() { _ = c.TCPConn.Close() })()
	_ = c.CloseWrite()
	_ = c.SetReadDeadline(time.Now().Add(lingerTime))
	_, _ = io.Copy(io.Discard, c.TCPConn)
}

// backendConn is a connection to an instance or an external peer. http.Transport ends both directions of
// an HTTP/1.1 connection when one of them ends. backendConn lets the other direction finish.
type backendConn struct {
	net.Conn
	readEnded chan struct{} // closed once the transport reads nothing more
	once      sync.Once
	// owner is the upload that is being sent. It closes the socket in the transport's place.
	owner atomic.Pointer[upload]
}

func newBackendConn(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	return &backendConn{Conn: conn, readEnded: make(chan struct{})}, nil
}

func (c *backendConn) endRead() { c.once.Do(func() { close(c.readEnded) }) }

func (c *backendConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil {
		c.owner.Store(nil) // the backend has closed the connection
		c.endRead()
	}
	return n, err
}

// Write reports an error only after the response has been read. A backend that refuses an upload
// answers and closes the connection, and the transport would discard that answer.
func (c *backendConn) Write(p []byte) (int, error) {
	n, err := c.Conn.Write(p)
	if err != nil {
		select {
		case <-c.readEnded:
		case <-time.After(writeErrorDelay):
		}
	}
	return n, err
}

func (c *backendConn) Close() error {
	c.endRead()
	if c.owner.Load() != nil {
		return nil
	}
	return c.Conn.Close()
}

func (c *backendConn) CloseWrite() error { return c.Conn.(halfCloser).CloseWrite() }

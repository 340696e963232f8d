package proxy

import (
	"bufio"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
)

const (
	// recordSize is the most data in a TLS record. crypto/tls makes a system call for each record.
	recordSize = 16 << 10
	// batchSize holds the records of the largest piece of a body that a proxy copies.
	batchSize = largeBuffer + 1<<10
	// readAhead is the size of a shared connection's read buffer.
	readAhead = 128 << 10
)

// meshConn is an authenticated connection between proxies. It hides the
// *tls.Conn from net/http, which then speaks unencrypted HTTP/2 inside it.
type meshConn struct {
	net.Conn
	socket      *meshSocket
	fingerprint string // of the other end
}

// Write sends the records of p together.
func (c *meshConn) Write(p []byte) (int, error) {
	if len(p) <= recordSize {
		return c.Conn.Write(p)
	}
	c.socket.hold()
	n, err := c.Conn.Write(p)
	if flushErr := c.socket.flush(); err == nil && flushErr != nil {
		return 0, flushErr
	}
	return n, err
}

// Close interrupts a write that is in progress, as tls.Conn does. Its closing alert would wait behind the batch.
func (c *meshConn) Close() error {
	if c.socket.held.Load() {
		return c.socket.Close()
	}
	return c.Conn.Close()
}

func (c *meshConn) CloseWrite() error { return c.Conn.(*tls.Conn).CloseWrite() }

// meshSocket is the TCP connection below a meshConn. It has a write buffer only from hold to flush,
// because a host may have thousands of idle WebSockets and tunnels.
type meshSocket struct {
	net.Conn
	reader *bufio.Reader // optional

	mu    sync.Mutex // TLS also writes while it reads
	batch *bufio.Writer
	held  atomic.Bool // batch is set; mu stays locked during a blocked write
}

var batches = sync.Pool{New: func() any { return bufio.NewWriterSize(nil, batchSize) }}

// bufferReads lets one system call read several records. Call it before the connection is in use.
func (s *meshSocket) bufferReads() { s.reader = bufio.NewReaderSize(s.Conn, readAhead) }

func (s *meshSocket) Read(p []byte) (int, error) {
	if s.reader == nil {
		return s.Conn.Read(p)
	}
	return s.reader.Read(p)
}

func (s *meshSocket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.batch == nil {
		return s.Conn.Write(p)
	}
	return s.batch.Write(p)
}

func (s *meshSocket) hold() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.batch == nil {
		s.batch = batches.Get().(*bufio.Writer)
		s.batch.Reset(s.Conn)
		s.held.Store(true)
	}
}

func (s *meshSocket) flush() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.batch == nil {
		return nil
	}
	err := s.batch.Flush()
	s.batch.Reset(nil)
	batches.Put(s.batch)
	s.batch = nil
	s.held.Store(false)
	return err
}

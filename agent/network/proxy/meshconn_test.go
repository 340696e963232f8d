package proxy

import (
	"bytes"
	"crypto/tls"
	"io"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// countingConn counts its writes, each of which would be a system call.
type countingConn struct {
	net.Conn
	writes atomic.Int32
}

func (c *countingConn) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

// meshPipe connects a meshConn to a plain TLS connection, as an older proxy has. A write blocks until the other end reads it.
func meshPipe(t *testing.T) (conn *meshConn, wire *countingConn, other *tls.Conn) {
	config := must(loadIdentity(t.TempDir())).tlsConfig(func(string) bool { return true }, protoHTTP)
	config.DynamicRecordSizingDisabled = true
	near, far := net.Pipe()
	t.Cleanup(func() { near.Close() })
	wire = &countingConn{Conn: near}
	socket := &meshSocket{Conn: wire}
	client := tls.Client(socket, config)
	other = tls.Server(far, config)
	accepted := make(chan error)
	go func() { accepted <- other.HandshakeContext(t.Context()) }()
	if err := client.HandshakeContext(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := <-accepted; err != nil {
		t.Fatal(err)
	}
	return &meshConn{Conn: client, socket: socket}, wire, other
}

func TestRecordsAreWrittenTogether(t *testing.T) {
	conn, wire, other := meshPipe(t)
	const frameHeader = 9
	for size, want := range map[int]int32{1: 1, recordSize + 1: 1, largeBuffer + frameHeader: 1, 2 * largeBuffer: 2} {
		sent, got := make([]byte, size), make([]byte, size)
		_, _ = rand.NewChaCha8([32]byte{}).Read(sent)
		wire.writes.Store(0)
		written := make(chan error)
		go func() {
			_, err := conn.Write(sent)
			written <- err
		}()
		must(io.ReadFull(other, got))
		if err := <-written; err != nil || !bytes.Equal(got, sent) {
			t.Errorf("%d bytes did not arrive unchanged: %v", size, err)
		}
		if writes := wire.writes.Load(); writes != want {
			t.Errorf("%d bytes took %d writes, want %d", size, writes, want)
		}
	}
}

func TestCloseInterruptsAWriteToASilentHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn, _, _ := meshPipe(t)
		written := make(chan error)
		go func() {
			_, err := conn.Write(make([]byte, largeBuffer))
			written <- err
		}()
		synctest.Wait()
		began := time.Now()
		conn.Close()
		if err := <-written; err == nil || time.Since(began) > 0 {
			t.Errorf("the write ended after %s with the error %v", time.Since(began), err)
		}
	})
}

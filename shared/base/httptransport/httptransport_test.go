package httptransport_test

import (
	"context"
	"net"
	"net/http"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/base/httptransport"
)

// lossyConn discards what is written once lost is set, as a path does that has lost its NAT entry.
type lossyConn struct {
	net.Conn
	lost *atomic.Bool
}

func (c lossyConn) Write(p []byte) (int, error) {
	if c.lost.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// pipeListener accepts the server's ends of in-memory connections.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	conn, ok := <-l
	if !ok {
		return nil, net.ErrClosed
	}
	return conn, nil
}

func (l pipeListener) Close() error { close(l); return nil }
func (pipeListener) Addr() net.Addr { return &net.UnixAddr{} }

func TestDeadConnectionIsReplaced(t *testing.T) {
	for name, c := range map[string]struct {
		create   func(*http.Transport) *http.Transport
		recovers bool
	}{
		"with the constructor": {httptransport.New, true},
		"without it":           {func(t *http.Transport) *http.Transport { return t }, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				protocols := new(http.Protocols)
				protocols.SetUnencryptedHTTP2(true)
				listener := make(pipeListener)
				server := &http.Server{Protocols: protocols, Handler: http.NotFoundHandler()}
				go func() { _ = server.Serve(listener) }() // it ends with ErrServerClosed
				defer server.Close()

				var lost *atomic.Bool
				transport := c.create(&http.Transport{Protocols: protocols, DialContext: func(context.Context, string, string) (net.Conn, error) {
					near, far := net.Pipe()
					listener <- far
					lost = new(atomic.Bool)
					return lossyConn{near, lost}, nil
				}})
				defer transport.CloseIdleConnections()
				client := http.Client{Transport: transport, Timeout: 30 * time.Second}
				get := func() error {
					resp, err := client.Get("http://forge.test/")
					if err != nil {
						return err
					}
					return resp.Body.Close()
				}

				if err := get(); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
				lost.Store(true)
				if get() == nil {
					t.Fatal("a request passed through the dead connection")
				}
				if err := get(); (err == nil) != c.recovers {
					t.Errorf("the next request returned %v; want success: %v", err, c.recovers)
				}
			})
		})
	}
}

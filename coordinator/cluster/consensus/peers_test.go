package consensus

import (
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// More calls than one connection has streams for all reach a member, with few handshakes.
func TestConcurrentCallsShareConnections(t *testing.T) {
	t.Parallel()
	const calls = 1000
	authority, err := pki.OpenAuthority(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var arrived atomic.Int32
	all := make(chan struct{})
	release := sync.OnceFunc(func() { close(all) })
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		if arrived.Add(1) == calls {
			release()
		}
		<-all
	})}
	mux := NewMux(ln, issue(t, authority, pki.RoleCoordinator, "c1"), logger(t))
	tasks := lifecycle.NewTasks(t.Context())
	tasks.Go("mux", func(ctx context.Context) { _ = mux.Run(ctx) })
	tasks.Go("server", func(ctx context.Context) { _ = lifecycle.Serve(ctx, server, mux.HTTP(), 0) })
	defer tasks.Stop()
	defer release()

	var dials atomic.Int32
	p := newPeers(Config{TLS: issue(t, authority, pki.RoleCoordinator, "c2"), Dial: func(ctx context.Context, network, addr string) (net.Conn, error) {
		dials.Add(1)
		return new(net.Dialer).DialContext(ctx, network, addr)
	}}, &resolver{})
	defer p.close()
	p.addrs = func(raft.ServerID) []string { return []string{ln.Addr().String()} }
	g, ctx := errgroup.WithContext(soon(t))
	for range calls {
		g.Go(func() error {
			req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://c1/", nil)
			if err != nil {
				return err
			}
			res, err := p.http.RoundTrip(req)
			if err != nil {
				return err
			}
			return res.Body.Close()
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatalf("%d of %d calls arrived: %v", arrived.Load(), calls, err)
	}
	if n := dials.Load(); n > calls/10 {
		t.Errorf("%d calls dialed %d connections", calls, n)
	}
}

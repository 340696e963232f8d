package dockerproxy

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/ci"
)

// abandonCreate sends a create request that gets no response before ctx ends.
func (b *fixture) abandonCreate(ctx context.Context, path, body string) {
	b.t.Helper()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://docker"+path, strings.NewReader(body))
	if err != nil {
		b.t.Fatal(err)
	}
	if resp, err := b.client().Do(req); err == nil {
		_ = resp.Body.Close()
		b.t.Errorf("%s was answered: %s", path, resp.Status)
	}
}

// tracked is a connection that reports when it is closed.
type tracked struct {
	net.Conn
	closed func()
}

func (c *tracked) Close() error {
	defer c.closed()
	return c.Conn.Close()
}

// The engine completes a create request after its client disconnects. Serve waits for that, so that cleanup finds
// every object.
func TestCreateContinuesAfterDisconnect(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ path, body string }{
		"container":                         {"/v1.41/containers/create", "{}"},
		"container, its volume comes first": {"/containers/create", `{"HostConfig":{"Binds":["deps:/app"]}}`},
		"network":                           {"/networks/create", "{}"},
		"volume":                            {"/volumes/create", "{}"},
		"service":                           {"/services/create", "{}"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b, f := faked(t, Config{})
			ctx, gone := context.WithCancel(t.Context())
			stopped := make(chan struct{})
			f.handle = func(w http.ResponseWriter, r *http.Request) {
				gone()
				select {
				case <-r.Context().Done():
					t.Errorf("%s: the proxy has hung up", r.URL.Path)
				case <-stopped:
					t.Errorf("%s: the proxy has not waited", r.URL.Path)
				case <-time.After(200 * time.Millisecond): // Serve keeps waiting
					w.WriteHeader(http.StatusCreated)
					_, _ = w.Write([]byte("{}"))
				}
			}
			var open sync.WaitGroup
			reach := b.Proxy.dialEngine
			b.Proxy.dialEngine = func(ctx context.Context) (net.Conn, error) {
				c, err := reach(ctx)
				if err == nil {
					open.Add(1)
					c = &tracked{c, sync.OnceFunc(open.Done)}
				}
				return c, err
			}
			b.abandonCreate(ctx, tt.path, tt.body)
			b.stop()
			close(stopped)
			open.Wait() // no connection to the engine is left
		})
	}
}

// A hung engine delays Serve only briefly, and Serve reports that an object may appear later.
func TestCreateWithoutEnd(t *testing.T) {
	t.Parallel()
	ctx, gone := context.WithCancel(t.Context())
	defer gone()
	f := &fake{t: t, handle: func(_ http.ResponseWriter, r *http.Request) {
		gone()
		<-r.Context().Done()
	}}
	p, err := New(Config{Host: serveFake(t, f)})
	if err != nil {
		t.Fatal(err)
	}
	p.createGrace = time.Millisecond
	b := &fixture{t: t, Socket: shortDir(t) + "/docker.sock"}
	l := listen(t, b.Socket)
	serving, stop := context.WithCancel(t.Context())
	var g errgroup.Group
	g.Go(func() error { return p.Serve(serving, l) })
	b.abandonCreate(ctx, "/containers/create", "{}")
	stop()
	if err := g.Wait(); ci.KindOf(err) != ci.Unavailable || !strings.Contains(err.Error(), "may appear later") {
		t.Errorf("Serve = %v", err)
	}
}

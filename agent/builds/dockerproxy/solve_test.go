package dockerproxy

import (
	"bytes"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/net/http2"
	"google.golang.org/protobuf/encoding/protowire"
)

// solve returns a gRPC Solve call.
func solve(ref string, exporter map[string]string) []byte {
	str := func(b []byte, n protowire.Number, s string) []byte {
		return protowire.AppendString(protowire.AppendTag(b, n, protowire.BytesType), s)
	}
	m := str(str(nil, 1, ref), 3, "moby")
	for k, v := range exporter {
		m = str(m, 4, string(str(str(nil, 1, k), 2, v)))
	}
	m = str(m, 7, string(str(str(nil, 1, "name"), 2, "of the frontend")))
	return append([]byte{0, 0, 0, byte(len(m) >> 8), byte(len(m))}, m...)
}

// buildx speaks HTTP/2 behind an upgrade.
func TestImagesOfBuildx(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{})
	f.handle = func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodGet {
			http.NotFound(w, r) // no image yet
			return
		}
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.WriteString(conn, "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
		//nolint:staticcheck // net/http cannot serve a connection that was upgraded
		new(http2.Server).ServeConn(conn, &http2.ServeConnOpts{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			call, _ := io.ReadAll(r.Body)
			for _, name := range solveNames(call) {
				if _, ok := b.Proxy.Images()[name]; !ok {
					t.Errorf("a build of %s begins before it is known whose the name was", name)
				}
			}
			_, _ = w.Write(call)
		})})
	}
	var h2c http.Protocols
	h2c.SetUnencryptedHTTP2(true)
	client := &http.Transport{Protocols: &h2c, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		conn, err := b.dial(ctx)
		if err != nil {
			return nil, err
		}
		_, err = io.WriteString(conn, "POST /v1.41/grpc HTTP/1.1\r\nHost: docker\r\nConnection: Upgrade\r\nUpgrade: h2c\r\nContent-Length: 0\r\n\r\n")
		for head, one := "", make([]byte, 1); err == nil && !strings.HasSuffix(head, "\r\n\r\n"); head += string(one) {
			_, err = conn.Read(one)
		}
		return conn, err
	}}
	defer client.CloseIdleConnections()
	for _, call := range [][]byte{
		solve("1", map[string]string{"name": "docker.io/library/app:1,r.example/app:1", "push": "true"}),
		solve(strings.Repeat("long", 10_000), map[string]string{"name": "app:2"}),
		solve("no name", nil),
		[]byte("\x00"), []byte("no call at all"), bytes.Repeat([]byte{1}, 512<<10),
		solve("3", map[string]string{"name": "app:3"}),
	} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://buildkit/moby.buildkit.v1.Control/Solve", bytes.NewReader(call))
		if err != nil {
			t.Fatal(err)
		}
		res, err := client.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(res.Body); err != nil || !bytes.Equal(got, call) {
			t.Errorf("%d of %d bytes came back: %v", len(got), len(call), err)
		}
		_ = res.Body.Close()
	}
	client.CloseIdleConnections()
	b.Proxy.running.Lock() // waits until the proxy has read everything
	defer b.Proxy.running.Unlock()
	if diff := cmp.Diff(Images{"app:2": "", "app:3": "", "docker.io/library/app:1": "", "r.example/app:1": ""}, b.Proxy.Images()); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
}

package dockerproxy

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
)

// hijacked is an engine that answers with head, and then hands its side over.
func hijacked(t *testing.T, head string, then func(io.Reader, *net.UnixConn) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/info" { // the classic image store, whose sessions are relayed as they are
			_, _ = io.WriteString(w, "{}")
			return
		}
		if _, err := io.Copy(io.Discard, r.Body); err != nil {
			t.Errorf("body: %v", err)
		}
		c, buf, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Errorf("hijack: %v", err)
			return
		}
		defer c.Close()
		if _, err := io.WriteString(c, head); err != nil {
			t.Errorf("head: %v", err)
		}
		if err := then(buf, c.(*net.UnixConn)); err != nil {
			t.Errorf("engine: %v", err)
		}
	})
}

const (
	upgraded = "HTTP/1.1 101 UPGRADED\r\nConnection: Upgrade\r\nContent-Type: application/vnd.docker.raw-stream\r\nUpgrade: tcp\r\n\r\n"
	plain    = "HTTP/1.1 200 OK\r\nContent-Type: application/vnd.docker.raw-stream\r\n\r\n"
)

// attach sends a request and any stream data after it, and reads the response header.
func (b *fixture) attach(target, header, behind string) (*net.UnixConn, *bufio.Reader, string) {
	b.t.Helper()
	c, err := b.dial(b.t.Context())
	if err != nil {
		b.t.Fatal(err)
	}
	b.t.Cleanup(func() { _ = c.Close() })
	if _, err := fmt.Fprintf(c, "POST %s HTTP/1.1\r\nHost: x\r\n%sContent-Length: 2\r\n\r\n{}%s", target, header, behind); err != nil {
		b.t.Fatal(err)
	}
	r := bufio.NewReader(c)
	var head strings.Builder
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			b.t.Fatalf("%v after %q", err, head.String())
		}
		head.WriteString(line)
		if line == "\r\n" {
			return c.(*net.UnixConn), r, head.String()
		}
	}
}

const upgrade = "Connection: Upgrade\r\nUpgrade: tcp\r\n"

func TestHalfClose(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ target, header, head string }{
		"attach":             {"/v1.41/containers/x/attach?stream=1", upgrade, upgraded},
		"exec":               {"/exec/x/start", upgrade, upgraded},
		"session":            {"/session", "Connection: Upgrade\r\nUpgrade: h2c\r\n", upgraded},
		"attach, old client": {"/containers/x/attach", "", plain},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			// The engine writes immediately, reads to EOF, and only then replies.
			engine := hijacked(t, tt.head+"early;", func(from io.Reader, c *net.UnixConn) error {
				got, err := io.ReadAll(from)
				if err != nil {
					return err
				}
				_, err = fmt.Fprintf(c, "read %d", len(got))
				return err
			})
			b := open(t, Config{Host: serveFake(t, engine)})
			c, r, head := b.attach(tt.target, tt.header, "ahead")
			if head != tt.head {
				t.Errorf("head is %q, want %q", head, tt.head)
			}
			if _, err := io.Copy(c, strings.NewReader(strings.Repeat("x", 1<<20))); err != nil {
				t.Fatal(err)
			}
			if err := c.CloseWrite(); err != nil {
				t.Fatal(err)
			}
			if got, err := io.ReadAll(r); err != nil || string(got) != fmt.Sprintf("early;read %d", 1<<20+5) {
				t.Errorf("client reads %q, %v", got, err)
			}
		})
	}
}

// The other direction: an engine that has finished writing can still read.
func TestEngineClosesFirst(t *testing.T) {
	t.Parallel()
	got := make(chan string, 1)
	b := open(t, Config{Host: serveFake(t, hijacked(t, upgraded, func(from io.Reader, c *net.UnixConn) error {
		if err := c.CloseWrite(); err != nil {
			return err
		}
		all, err := io.ReadAll(from)
		got <- string(all)
		return err
	}))})
	c, r, _ := b.attach("/containers/x/attach", upgrade, "")
	if all, err := io.ReadAll(r); err != nil || len(all) > 0 {
		t.Fatalf("client reads %q, %v; want the end", all, err)
	}
	if _, err := io.WriteString(c, "late"); err != nil {
		t.Fatal(err)
	}
	if err := c.Close(); err != nil {
		t.Fatal(err)
	}
	if s := <-got; s != "late" {
		t.Errorf("engine reads %q", s)
	}
}

// A container that ends without reading its input loses no output for that.
func TestEngineTakesNoInput(t *testing.T) {
	t.Parallel()
	const size = 4 << 20 // more than sockets hold
	b := open(t, Config{Host: serveFake(t, hijacked(t, upgraded, func(_ io.Reader, c *net.UnixConn) error {
		if err := c.CloseRead(); err != nil {
			return err
		}
		_, err := io.WriteString(c, strings.Repeat("y", size))
		return err
	}))})
	c, r, _ := b.attach("/containers/x/attach", upgrade, "")
	var input errgroup.Group
	input.Go(func() error {
		_, _ = io.Copy(c, io.LimitReader(endless{}, size)) // fails when the peer closes
		return nil
	})
	n, err := io.Copy(io.Discard, r)
	if err != nil || n != size {
		t.Errorf("client reads %d bytes, %v; want %d", n, err, size)
	}
	_ = c.Close()
	_ = input.Wait()
}

// An engine that closes with unread input resets its connection. The client must not see that reset.
func TestEngineLeavesInputUnread(t *testing.T) {
	t.Parallel()
	b := open(t, Config{Host: serveFake(t, hijacked(t, upgraded, func(_ io.Reader, c *net.UnixConn) error {
		if _, err := c.Read(make([]byte, 1)); err != nil {
			return err
		}
		_, err := io.WriteString(c, "done")
		return err
	}))})
	c, r, _ := b.attach("/containers/x/attach", upgrade, "")
	if _, err := io.Copy(c, io.LimitReader(endless{}, 4<<20)); err != nil {
		t.Errorf("client cannot write its input: %v", err)
	}
	if got, err := io.ReadAll(r); err != nil || string(got) != "done" {
		t.Errorf("client reads %q, %v; want the output and an ordinary end", got, err)
	}
}

type endless struct{}

func (endless) Read(p []byte) (int, error) { return len(p), nil }

func TestTunnelRefused(t *testing.T) {
	t.Parallel()
	b, f := faked(t, Config{})
	f.handle = func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, `{"message":"No such container: x"}`)
	}
	if status, answer := b.send(http.MethodPost, "/v1.41/containers/x/attach", ""); status != http.StatusNotFound || !strings.Contains(answer, "No such container") {
		t.Errorf("attach to nothing: %d %s", status, answer)
	}
	f.handle = func(w http.ResponseWriter, _ *http.Request) {}
	if status, answer := b.send(http.MethodPost, "/exec/x/start", `{"Detach":true}`); status != http.StatusOK || answer != "" {
		t.Errorf("exec -d: %d %s", status, answer)
	}
	if got, _ := f.last(); got.body != `{"Detach":true}` {
		t.Errorf("exec -d arrives as %+v", got)
	}
}

// Stopping Serve closes both tunnels and streaming responses.
func TestServeEnds(t *testing.T) {
	t.Parallel()
	b := open(t, Config{Host: serveFake(t, hijacked(t, upgraded, func(from io.Reader, _ *net.UnixConn) error {
		_, err := io.Copy(io.Discard, from)
		return err
	}))})
	_, r, _ := b.attach("/containers/x/attach", upgrade, "")
	b.stop()
	if _, err := r.ReadByte(); err == nil {
		t.Error("the tunnel is still open")
	}
	if c, err := b.dial(t.Context()); err == nil {
		_ = c.Close()
		t.Error("the socket still takes connections")
	}
}

func TestDisconnectCancels(t *testing.T) {
	t.Parallel()
	for _, target := range []string{"/v1.41/events", "/v1.41/containers/x/wait", "/v1.41/containers/x/attach", "/session"} {
		t.Run(target, func(t *testing.T) {
			t.Parallel()
			arrived, gone := make(chan struct{}), make(chan struct{})
			b := open(t, Config{Host: serveFake(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasSuffix(target, "events") || strings.HasSuffix(target, "wait") {
					_ = http.NewResponseController(w).Flush()
				}
				close(arrived)
				<-r.Context().Done()
				close(gone)
			}))})
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			req, err := http.NewRequestWithContext(ctx, http.MethodPost, "http://docker"+target, http.NoBody)
			if err != nil {
				t.Fatal(err)
			}
			if target == "/session" {
				req.Header.Set("Connection", "Upgrade")
				req.Header.Set("Upgrade", "h2c")
			}
			var asking errgroup.Group
			asking.Go(func() error {
				resp, err := b.client().Do(req)
				if err != nil {
					return nil
				}
				// The header arrived immediately, without any of the body.
				_, _ = io.Copy(io.Discard, resp.Body)
				return resp.Body.Close()
			})
			<-arrived
			cancel()
			select {
			case <-gone:
			case <-time.After(time.Minute):
				t.Error("the engine was not told")
			}
			_ = asking.Wait()
		})
	}
}

// The proxy reports an unavailable engine, and reconnects when it returns.
func TestEngineRestarts(t *testing.T) {
	t.Parallel()
	socket := shortDir(t) + "/engine.sock"
	b := open(t, Config{Host: "unix://" + socket})
	for _, target := range []string{"/_ping", "/containers/x/attach", "/containers/create"} {
		status, answer := b.send(http.MethodPost, target, `{"Image":"a"}`)
		if status != http.StatusServiceUnavailable || !strings.HasPrefix(answer, `{"message":"slipway: cannot reach the Docker engine at unix://`+socket) {
			t.Errorf("%s without an engine: %d %s", target, status, answer)
		}
	}
	client := b.client()
	client.Transport.(*http.Transport).DisableKeepAlives = false
	defer client.CloseIdleConnections()
	for range 3 {
		srv := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
		l := listen(t, socket)
		var serving errgroup.Group
		serving.Go(func() error { return srv.Serve(l) })
		resp, err := client.Post("http://docker/_ping", "", nil)
		if err != nil {
			t.Fatal(err)
		}
		if resp.Body.Close(); resp.StatusCode != http.StatusOK {
			t.Errorf("engine that is back: %s", resp.Status)
		}
		_ = srv.Close()
		_ = serving.Wait()
	}
}

func TestNewRefuses(t *testing.T) {
	t.Parallel()
	if _, err := New(Config{Host: "nowhere"}); err == nil || !strings.Contains(err.Error(), `"nowhere"`) {
		t.Errorf("New: %v", err)
	}
}

package connquota

import (
	"bufio"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"
)

// guests connect to a listener.
type guests struct {
	t        *testing.T
	l        net.Listener
	names    chan string // of those who connect, in their order
	accepted chan net.Conn
}

// come returns both ends of a connection.
func (g guests) come(name string) (client, server net.Conn) {
	g.t.Helper()
	client = g.dial(name)
	server = <-g.accepted
	g.t.Cleanup(func() { _ = server.Close() })
	return client, server
}

func (g guests) dial(name string) net.Conn {
	g.t.Helper()
	g.names <- name
	c, err := net.Dial(g.l.Addr().Network(), g.l.Addr().String())
	if err != nil {
		g.t.Fatal(err)
	}
	g.t.Cleanup(func() { _ = c.Close() })
	return c
}

// refused wants the answer that one too many gets.
func (g guests) refused(name string) {
	g.t.Helper()
	resp, err := http.ReadResponse(bufio.NewReader(g.dial(name)), nil)
	if err != nil {
		g.t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusServiceUnavailable || string(text) != "too many" {
		g.t.Errorf("one too many gets %s %q, %v", resp.Status, text, err)
	}
}

func TestListener(t *testing.T) {
	t.Parallel()
	raw, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	g := guests{t: t, names: make(chan string, 1), accepted: make(chan net.Conn)}
	g.l = Listener(raw, Config{
		Most: 2, Peer: func(net.Conn) string { return <-g.names }, Type: "text/plain", Text: "too many", Log: slog.New(slog.DiscardHandler),
	})
	var accepting errgroup.Group
	accepting.Go(func() error {
		for {
			c, err := g.l.Accept()
			if err != nil {
				return nil
			}
			g.accepted <- c
		}
	})
	defer func() { _ = g.l.Close(); _ = accepting.Wait() }()

	_, first := g.come("a")
	client, second := g.come("a")
	g.refused("a")
	g.come("b")
	for range 3 {
		g.come("")
	}
	if err := second.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Error(err)
	}
	if _, err := client.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("after half a close: %v", err)
	}
	for range 2 { // counts once
		_ = first.Close()
	}
	g.come("a")
	g.refused("a")
}

// short is a listener on a host that has no memory for the first connection.
type short struct {
	net.Listener
	failed bool
}

func (s *short) Accept() (net.Conn, error) {
	if !s.failed {
		s.failed = true
		return nil, syscall.ENOBUFS
	}
	return s.Listener.Accept()
}

func TestServersOutliveShortMemory(t *testing.T) {
	t.Parallel()
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	srv := &http.Server{
		Handler:  http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelDebug),
	}
	var serving errgroup.Group
	serving.Go(func() error {
		return srv.Serve(Listener(&short{Listener: raw}, Config{Most: 1, Log: slog.New(slog.DiscardHandler)}))
	})
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + raw.Addr().String())
	if err != nil {
		t.Error(err)
	} else {
		_ = resp.Body.Close()
	}
	_ = srv.Close()
	if err := serving.Wait(); !errors.Is(err, http.ErrServerClosed) {
		t.Errorf("the server ended: %v", err)
	}
}

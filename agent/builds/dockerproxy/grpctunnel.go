package dockerproxy

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"sync"
)

// codeAborted is a gRPC status that no client retries.
const codeAborted = "10"

// callHandler serves one gRPC call. An error that it returns before it has responded fails the call.
type callHandler func(http.ResponseWriter, *http.Request) error

// relayCalls terminates the HTTP/2 connections at both ends of a tunnel. It returns when one of them is closed, and all calls have ended.
func (p *Proxy) relayCalls(ctx context.Context, caller, callee net.Conn, handlerFor func(*http.ClientConn) callHandler) error {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{
		Protocols: &protocols, DisableCompression: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return callee, nil },
	}
	conn, err := transport.NewClientConn(ctx, "http", "docker:80")
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetStateHook(func(conn *http.ClientConn) {
		if conn.Err() != nil {
			_ = caller.Close() // a client then connects again
		}
	})
	calls := &callServer{serve: handlerFor(conn)}
	defer calls.close()
	server := &http.Server{Protocols: &protocols, Handler: calls, ErrorLog: slog.NewLogLogger(p.cfg.Log.Handler(), slog.LevelDebug)}
	return ignoreClosed(server.Serve(newConnListener(caller)))
}

// callServer counts the calls in progress.
type callServer struct {
	serve callHandler

	mu     sync.Mutex
	calls  sync.WaitGroup
	closed bool
}

func (s *callServer) close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.calls.Wait()
}

func (s *callServer) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.calls.Add(1)
	}
	return !s.closed
}

// ServeHTTP implements http.Handler.
func (s *callServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !s.enter() {
		return
	}
	defer s.calls.Done()
	err := s.serve(w, r)
	if err != nil {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", codeAborted)
		w.Header().Set("Grpc-Message", url.PathEscape(err.Error()))
	}
}

func sendCall(to *http.ClientConn, r *http.Request, body io.ReadCloser) (*http.Response, error) {
	out := r.Clone(r.Context())
	out.RequestURI = ""
	out.URL.Scheme = "http"
	out.URL.Host = "docker"
	out.Body = body
	out.ContentLength = -1 // a Solve call may have grown
	out.Header.Del("Content-Length")
	return to.RoundTrip(out)
}

// copyResponse sends a response with its trailers. One that has its status in the header must remain a single frame.
func copyResponse(w http.ResponseWriter, res *http.Response, body io.Reader) {
	maps.Copy(w.Header(), res.Header)
	w.Header().Del("Trailer")
	w.WriteHeader(res.StatusCode)
	if res.Header.Get("Grpc-Status") != "" {
		return
	}
	err := http.NewResponseController(w).Flush()
	if err == nil {
		_, err = io.Copy(flusher{w}, body)
	}
	if err != nil {
		panic(http.ErrAbortHandler) // resets the stream
	}
	for name, list := range res.Trailer {
		w.Header()[http.TrailerPrefix+name] = list
	}
}

// bufferedConn is a connection whose first bytes have been read into a buffer.
type bufferedConn struct {
	net.Conn
	from io.Reader
}

// Read implements io.Reader.
func (c bufferedConn) Read(b []byte) (int, error) { return c.from.Read(b) }

// connListener yields one connection, and is closed when that is.
type connListener struct {
	net.Conn
	accepted bool
	closed   chan struct{}
	once     sync.Once
}

func newConnListener(c net.Conn) *connListener {
	return &connListener{Conn: c, closed: make(chan struct{})}
}

// Accept implements net.Listener.
func (l *connListener) Accept() (net.Conn, error) {
	if !l.accepted {
		l.accepted = true
		return l, nil
	}
	<-l.closed
	return nil, net.ErrClosed
}

// Addr implements net.Listener.
func (l *connListener) Addr() net.Addr { return l.LocalAddr() }

// Close closes both the listener and its connection.
func (l *connListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	err := l.Conn.Close()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

package dockerproxy

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"sync"
	"time"
)

const (
	ping = "GET /_ping HTTP/1.1\r\nHost: docker\r\n\r\n"
	// pingWait is the timeout of a ping. An engine that hangs does not count as lost.
	pingWait = 5 * time.Second
	// restartTime is shorter than an engine restart. While systemd holds the socket, a stopped engine is
	// indistinguishable from one that hangs.
	restartTime = 2 * time.Second
	// lossWindow is how long a lost engine can explain a step's exit. A step that runs longer has recovered.
	lossWindow = time.Minute
)

// EngineLost reports whether a recent request lost the engine or could not reach it, or whether the engine is
// shutting down. During shutdown it accepts no new connections, but still reports the exits of the containers that it
// kills.
func (p *Proxy) EngineLost(ctx context.Context) bool {
	if at := p.lost.Load(); at != nil && time.Since(*at) < lossWindow {
		return true
	}
	return p.used.Load() && p.shuttingDown(ctx)
}

func (p *Proxy) shuttingDown(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, p.restart)
	defer cancel()
	c, err := p.dialEngine(ctx)
	if err != nil {
		return true
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Now()) })()
	if _, err := io.WriteString(c, ping); err != nil {
		return true
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	return err != nil || resp.Close // the engine disables keep-alives during shutdown
}

func (p *Proxy) recordLoss(err error) {
	now := time.Now()
	if p.lost.Swap(&now) == nil {
		p.cfg.Log.Warn("lost the connection to the Docker engine during a step's request", "socket", p.cfg.Socket, "error", err)
	}
}

// dial connects one request to the engine.
func (p *Proxy) dial(ctx context.Context) (net.Conn, error) {
	c, err := p.connect(ctx)
	if err != nil && ctx.Err() == nil {
		p.recordLoss(err)
	}
	return c, err
}

func (p *Proxy) connect(ctx context.Context) (net.Conn, error) {
	p.used.Store(true)
	c, err := p.dialEngine(ctx)
	if err != nil || !strings.HasPrefix(p.address, "unix://") { // a middlebox could close either connection
		return c, err
	}
	probe, err := p.dialEngine(ctx)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	w := &monitoredConn{Conn: c, probe: probe, answers: bufio.NewReader(probe), recordLoss: p.recordLoss}
	// The engine closes a connection that has never carried a request.
	if err := w.sendPing(); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// monitoredConn pairs a request's connection with a probe connection. The first can close for many reasons, such as a
// container's exit. The probe closes only when the engine exits:
//
//	request  ----response, stream----| closed, but why?
//	probe    ping-------------------ping--> a response: the engine is alive
type monitoredConn struct {
	net.Conn
	recordLoss func(error)

	mu      sync.Mutex // guards the fields below
	probe   net.Conn
	answers *bufio.Reader
	pending int // unanswered pings
}

// Read implements io.Reader.
func (w *monitoredConn) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	w.checkEngine(err)
	return n, err
}

// Write implements io.Writer.
func (w *monitoredConn) Write(b []byte) (int, error) {
	n, err := w.Conn.Write(b)
	w.checkEngine(err)
	return n, err
}

// CloseWrite half-closes the connection.
func (w *monitoredConn) CloseWrite() error {
	closeWrite(w.Conn)
	return nil
}

// Close implements io.Closer.
func (w *monitoredConn) Close() error { return errors.Join(w.Conn.Close(), w.probe.Close()) }

// checkEngine records whether an I/O error means that the engine was lost. It runs before the client sees the error,
// because the step may then exit immediately.
func (w *monitoredConn) checkEngine(end error) {
	if end == nil || errors.Is(end, net.ErrClosed) { // closed by the proxy
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	err := w.checkAlive()
	if err != nil && !errors.Is(err, net.ErrClosed) && !errors.Is(err, os.ErrDeadlineExceeded) {
		w.recordLoss(errors.Join(end, err))
	}
}

func (w *monitoredConn) checkAlive() error {
	if err := errors.Join(w.probe.SetDeadline(time.Now().Add(pingWait)), w.sendPing()); err != nil {
		return err
	}
	for ; w.pending > 0; w.pending-- {
		resp, err := http.ReadResponse(w.answers, nil)
		if err != nil {
			return err
		}
		if _, err := io.Copy(io.Discard, resp.Body); err != nil {
			return err
		}
		if resp.Close {
			return errors.New("the Docker engine is shutting down")
		}
	}
	return nil
}

func (w *monitoredConn) sendPing() error {
	w.pending++
	_, err := io.WriteString(w.probe, ping)
	return err
}

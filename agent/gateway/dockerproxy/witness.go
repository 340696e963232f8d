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
	// pingWait is how long the engine may take to say that it lives. One that hangs has not
	// gone away.
	pingWait = 5 * time.Second
	// restartTime is less than an engine takes to end and start again. Where systemd holds its
	// socket meanwhile, one that is away cannot be told from one that hangs.
	restartTime = 2 * time.Second
	// lately is how soon a step ends whose command was cut. One that goes on has got over it.
	lately = time.Minute
)

// EngineLost tells whether the engine has gone away under a request a moment ago, was away when
// one came, or is going: one that was told to end takes no new connection, while it still
// tells how the containers end that it kills.
func (p *Proxy) EngineLost(ctx context.Context) bool {
	if at := p.lost.Load(); at != nil && time.Since(*at) < lately {
		return true
	}
	return p.used.Load() && p.leaving(ctx)
}

func (p *Proxy) leaving(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, p.restart)
	defer cancel()
	c, err := p.reach(ctx)
	if err != nil {
		return true
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Now()) })()
	if _, err := io.WriteString(c, ping); err != nil {
		return true
	}
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	return err != nil || resp.Close // nothing more is to come here
}

func (p *Proxy) lose(err error) {
	now := time.Now()
	if p.lost.Swap(&now) == nil {
		p.cfg.Log.Warn("lost the connection to the Docker engine during a step's request", "socket", p.cfg.Socket, "error", err)
	}
}

// dial connects one request to the engine.
func (p *Proxy) dial(ctx context.Context) (net.Conn, error) {
	c, err := p.connect(ctx)
	if err != nil && ctx.Err() == nil {
		p.lose(err)
	}
	return c, err
}

func (p *Proxy) connect(ctx context.Context) (net.Conn, error) {
	p.used.Store(true)
	c, err := p.reach(ctx)
	if err != nil || !strings.HasPrefix(p.address, "unix://") { // what is between may end either by itself
		return c, err
	}
	beside, err := p.reach(ctx)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	w := &witnessed{Conn: c, beside: beside, answers: bufio.NewReader(beside), lose: p.lose}
	// Engines close a connection on which nothing was ever asked.
	if err := w.ask(); err != nil {
		return nil, errors.Join(err, w.Close())
	}
	return w, nil
}

// witnessed is a request's connection with another one beside it. The first may end for
// many reasons, as that a container has ended; the other ends only with the engine:
//
//	request  ----answer, stream----|  by whom?
//	beside   ping-----------------ping--> an answer: the engine lives
type witnessed struct {
	net.Conn
	lose func(error)

	mu      sync.Mutex // of what follows
	beside  net.Conn
	answers *bufio.Reader
	asked   int // questions without an answer
}

// Read implements io.Reader.
func (w *witnessed) Read(b []byte) (int, error) {
	n, err := w.Conn.Read(b)
	w.judge(err)
	return n, err
}

// Write implements io.Writer.
func (w *witnessed) Write(b []byte) (int, error) {
	n, err := w.Conn.Write(b)
	w.judge(err)
	return n, err
}

// CloseWrite ends one way of the connection.
func (w *witnessed) CloseWrite() error {
	endWriting(w.Conn)
	return nil
}

// Close implements io.Closer.
func (w *witnessed) Close() error { return errors.Join(w.Conn.Close(), w.beside.Close()) }

// judge finds out whether the engine has gone, before the client hears of an end: a step
// may be over at once then.
func (w *witnessed) judge(end error) {
	if end == nil || errors.Is(end, net.ErrClosed) { // by this side
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	err := w.lives()
	if err != nil && !errors.Is(err, net.ErrClosed) && !errors.Is(err, os.ErrDeadlineExceeded) {
		w.lose(errors.Join(end, err))
	}
}

func (w *witnessed) lives() error {
	if err := errors.Join(w.beside.SetDeadline(time.Now().Add(pingWait)), w.ask()); err != nil {
		return err
	}
	for ; w.asked > 0; w.asked-- {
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

func (w *witnessed) ask() error {
	w.asked++
	_, err := io.WriteString(w.beside, ping)
	return err
}

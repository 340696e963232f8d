package proxy

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
)

const (
	// tunnelAccepted is the reply to a call that has reached an instance. Any other line is a failure.
	tunnelAccepted = "ok"
	// tunnelTimeout bounds the exchange of call and reply, which includes connecting to instances.
	tunnelTimeout = 10 * time.Second
	maxLine       = 2 << 10
)

// tunnel is one TCP connection on its way to an instance.
type tunnel struct {
	ctx      context.Context
	upstream net.Conn
	instance *instance // to release
}

func (t *tunnel) toInstance(in *instance) error {
	conn, err := in.dial(t.ctx)
	if err == nil {
		t.upstream, t.instance = conn, in
		in.meter.requests[telemetry.OK].Add(1)
	}
	return err
}

func (t *tunnel) toHost(h *host, c call) error {
	conn, err := h.dial(t.ctx, protoTCP)
	if err != nil {
		return err
	}
	_ = conn.SetDeadline(time.Now().Add(tunnelTimeout))
	var reply string
	if _, err = io.WriteString(conn, c.encode()+"\n"); err == nil {
		reply, err = readLine(conn)
	}
	if err == nil && reply == tunnelAccepted {
		t.upstream = conn
		_ = conn.SetDeadline(time.Time{})
		return nil
	}
	_ = conn.Close()
	if err != nil {
		return &failure{kind: undelivered, message: "a host of " + c.target.String() + " did not answer", cause: err}
	}
	return parseFailure(reply)
}

// carry copies between the client and the upstream connection until both have finished.
func (t *tunnel) carry(client net.Conn) {
	if t.instance != nil {
		defer t.instance.release()
	}
	splice(t.ctx, client, t.upstream)
}

// tunnel serves a TCP call from the public or from a local service.
func (s *server) tunnel(ctx context.Context, client net.Conn, c call) {
	c.tcp = true
	t := &tunnel{ctx: ctx}
	if err := s.dispatch(ctx, c, t); err != nil {
		if r := s.routes.Load().byKey[c.target]; r != nil && asFailure(err).kind != denied {
			s.meters.countUnanswered(r, telemetry.Error)
		}
		s.refuse(client, err)
		return
	}
	t.carry(client)
}

// tunnelLocal serves a TCP call from another proxy.
func (s *server) tunnelLocal(ctx context.Context, client *meshConn) {
	defer client.Close()
	_ = client.SetDeadline(time.Now().Add(tunnelTimeout))
	line, err := readLine(client)
	if err != nil {
		return // a probe sends no call
	}
	t := &tunnel{ctx: ctx}
	c, err := parseCall(line)
	if err == nil {
		c.tcp = true
		err = s.dispatchLocal(ctx, client.fingerprint, c, t)
	}
	if err != nil {
		_, _ = io.WriteString(client, asFailure(err).encode()+"\n")
		return
	}
	_, _ = io.WriteString(client, tunnelAccepted+"\n") // carry notices a dead connection
	_ = client.SetDeadline(time.Time{})
	t.carry(client)
}

// refuse closes a connection that has no protocol in which to give the reason.
func (s *server) refuse(conn net.Conn, err error) {
	s.logFailure(asFailure(err))
	_ = conn.Close()
}

// readLine reads bytewise, so that it consumes nothing of the stream that follows.
func readLine(r io.Reader) (string, error) {
	var line []byte
	for b := make([]byte, 1); len(line) < maxLine; line = append(line, b[0]) {
		if _, err := io.ReadFull(r, b); err != nil {
			return "", err
		}
		if b[0] == '\n' {
			return string(line), nil
		}
	}
	return "", errors.New("line too long")
}

type halfCloser interface{ CloseWrite() error }

// splice copies in both directions, passes half-closes on, and closes both connections.
func splice(ctx context.Context, a, b net.Conn) {
	closeBoth := func() { _, _ = a.Close(), b.Close() }
	defer closeBoth()
	defer context.AfterFunc(ctx, closeBoth)()
	pipe := func(to, from net.Conn) {
		_, err := io.Copy(to, from)
		if half, ok := to.(halfCloser); err != nil || !ok || half.CloseWrite() != nil {
			closeBoth()
		}
	}
	var wg sync.WaitGroup
	wg.Go(func() { pipe(a, b) })
	pipe(b, a)
	wg.Wait()
}

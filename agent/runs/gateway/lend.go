package gateway

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A container mounts the Docker socket file, not its directory, so it never sees a new socket bound
// at the same path. The agent therefore borrows each Docker listener from the gateway, and lends it to
// the next gateway after a crash. Clients that connect in between wait in the backlog.
//
//	agent                         gateway
//	POST /v1/borrow?attempt=ID -> 101, a byte with the listener
//	POST /v1/lend?attempt=ID   -> 101
//	a byte with the listener   -> a byte

// handoverTimeout limits one descriptor transfer.
const handoverTimeout = 5 * time.Second

var errNoDockerSocket = ci.Errorf(ci.NotFound, "the attempt has no Docker socket")

// Borrow returns a descriptor of an attempt's Docker listener, which the caller closes.
func (c *Client) Borrow(ctx context.Context, attempt ci.AttemptID) (fd int, err error) {
	conn, err := c.upgrade(ctx, "borrow", attempt)
	if err != nil {
		return -1, err
	}
	defer conn.Close()
	return receiveFD(conn)
}

// Lend gives a gateway the listener for an attempt that it is about to open.
func (c *Client) Lend(ctx context.Context, attempt ci.AttemptID, fd int) error {
	conn, err := c.upgrade(ctx, "lend", attempt)
	if err != nil {
		return err
	}
	defer conn.Close()
	if _, _, err = conn.WriteMsgUnix([]byte{1}, unix.UnixRights(fd), nil); err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	if err != nil {
		return fmt.Errorf("%w: cannot pass a socket: %w", errNoResponse, err)
	}
	return nil
}

// upgrade opens a connection for a descriptor transfer. It reads the response one byte at a time, because
// reading past the header would discard the descriptor that follows.
func (c *Client) upgrade(ctx context.Context, name string, attempt ci.AttemptID) (*net.UnixConn, error) {
	raw, err := new(net.Dialer).DialContext(ctx, "unix", c.socket)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoResponse, err)
	}
	conn := raw.(*net.UnixConn)
	_ = conn.SetDeadline(time.Now().Add(handoverTimeout))
	_, err = fmt.Fprintf(conn, "POST /v1/%s?attempt=%s HTTP/1.1\r\nHost: gate\r\nContent-Length: 0\r\n\r\n", name, url.QueryEscape(string(attempt)))
	var head strings.Builder
	for one := make([]byte, 1); err == nil && !strings.HasSuffix(head.String(), "\r\n\r\n") && head.Len() < 4096; {
		if _, err = conn.Read(one); err == nil {
			head.Write(one)
		}
	}
	status, _, _ := strings.Cut(head.String(), "\r\n")
	switch {
	case err != nil:
		err = fmt.Errorf("%w: %w", errNoResponse, err)
	case strings.Contains(status, " 404 "):
		err = errNoDockerSocket
	case !strings.Contains(status, " 101 "):
		err = ci.Errorf(ci.Internal, "cannot %s a socket: the gateway says %s", name, status)
	default:
		return conn, nil
	}
	return nil, errors.Join(err, conn.Close())
}

// receiveFD reads a file descriptor from conn.
func receiveFD(conn *net.UnixConn) (int, error) {
	one, rights := make([]byte, 1), make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := conn.ReadMsgUnix(one, rights)
	if err != nil {
		return -1, fmt.Errorf("%w: cannot receive a socket: %w", errNoResponse, err)
	}
	messages, err := unix.ParseSocketControlMessage(rights[:n])
	if err != nil || len(messages) != 1 {
		return -1, errors.Join(errors.New("cannot receive a socket: the message has no file descriptor"), err)
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) != 1 {
		return -1, errors.Join(errors.New("cannot receive a socket: the message must have exactly one file descriptor"), err)
	}
	return fds[0], nil
}

// borrow is the gateway's side of Borrow.
func (h *handler) borrow(w http.ResponseWriter, r *http.Request) {
	l := h.server.dockerListener(ci.AttemptID(r.URL.Query().Get("attempt")))
	if l == nil {
		reply(w, http.StatusNotFound, callError{ci.NotFound, errNoDockerSocket.Error()})
		return
	}
	raw, err := l.SyscallConn()
	if err != nil {
		reply(w, http.StatusInternalServerError, callError{ci.Internal, err.Error()})
		return
	}
	conn := hijack(w)
	if conn == nil {
		return
	}
	defer conn.Close()
	// File().Fd() would put the listener itself into blocking mode.
	_ = raw.Control(func(fd uintptr) {
		_, _, err = conn.WriteMsgUnix([]byte{1}, unix.UnixRights(int(fd)), nil)
	})
	if err != nil {
		h.server.cfg.Log.Warn("cannot send a Docker socket", "error", err)
	}
}

// lend is the gateway's side of Lend.
func (h *handler) lend(w http.ResponseWriter, r *http.Request) {
	conn := hijack(w)
	if conn == nil {
		return
	}
	defer conn.Close()
	fd, err := receiveFD(conn)
	if err == nil {
		f := os.NewFile(uintptr(fd), "lent")
		var l net.Listener
		if l, err = net.FileListener(f); err == nil {
			h.server.lend(ci.AttemptID(r.URL.Query().Get("attempt")), l.(*net.UnixListener))
		}
		_ = f.Close()
	}
	if err == nil {
		_, err = conn.Write([]byte{1})
	}
	if err != nil {
		h.server.cfg.Log.Warn("cannot receive a Docker socket", "error", err)
	}
}

// hijack takes over the HTTP connection and sends status 101. It returns nil on failure.
func hijack(w http.ResponseWriter) *net.UnixConn {
	conn, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		reply(w, http.StatusInternalServerError, callError{ci.Internal, err.Error()})
		return nil
	}
	_ = conn.SetDeadline(time.Now().Add(handoverTimeout))
	if _, err := conn.Write([]byte("HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: slipway-socket\r\n\r\n")); err != nil {
		_ = conn.Close()
		return nil
	}
	return conn.(*net.UnixConn)
}

// dockerListener returns an attempt's Docker listener, or nil.
func (s *Server) dockerListener(attempt ci.AttemptID) *net.UnixListener {
	s.mu.Lock()
	defer s.mu.Unlock()
	if d := s.attempts[attempt]; d != nil && d.docker != nil {
		return d.docker.listener
	}
	return nil
}

// lend keeps a listener for an attempt that is about to be opened.
func (s *Server) lend(attempt ci.AttemptID, l *net.UnixListener) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropLent(attempt)
	if d := s.attempts[attempt]; s.stopping || d != nil && d.docker != nil {
		_ = l.Close() // it is served already
		return
	}
	s.lent[attempt] = l
}

// dropLent closes an attempt's lent listener if it was never used. The caller holds mu.
func (s *Server) dropLent(attempt ci.AttemptID) {
	if l := s.lent[attempt]; l != nil {
		_ = l.Close()
		delete(s.lent, attempt)
	}
}

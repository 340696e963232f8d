package toolserver

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/internal/runs/toolclient"
	"github.com/slipway-ci/slipway/agent/internal/runs/toolstore"
	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/atomicfile"
)

func (s *Server) serveGo(ctx context.Context, l net.Listener) {
	defer l.Close()
	session := s.sessions["go"]
	if session == nil {
		return
	}
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for ctx.Err() == nil {
		conn, err := l.Accept()
		if err != nil {
			retry.Pause(ctx, 50*time.Millisecond)
			continue
		}
		started := s.serving.Go("go connection", func(ctx context.Context) {
			defer conn.Close()
			defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
			var err error
			for err == nil {
				err = s.answerGo(ctx, session, conn)
			}
		})
		if !started {
			_ = conn.Close()
		}
	}
}

// answerGo handles one request. An error ends the connection, which refuses a put without reading it.
func (s *Server) answerGo(ctx context.Context, session *toolstore.Session, conn net.Conn) error {
	m, err := toolclient.Receive(conn)
	if err != nil {
		return err
	}
	answer := toolclient.Message{Kind: toolclient.Done}
	switch {
	case m.Kind == toolclient.Get:
		e, ok := session.Get(ctx, m.Key)
		if !ok {
			break
		}
		err = expose(e, toolclient.FileOf(s.cfg.Hits, e.Digest))
		session.Warn("cannot give a hit to the step", err)
		if err == nil {
			answer = toolclient.Message{Kind: toolclient.Hit, Digest: e.Digest, Size: e.Size, Written: e.Written.UnixNano()}
		}
	case m.Kind == toolclient.Put && m.Size >= 0:
		body := io.LimitReader(conn, m.Size)
		err = session.Put(m.Key, body, m.Size, &m.Digest)
		if err == nil {
			_, err = io.Copy(io.Discard, body) // an attempt that only reads has left it
		}
		if err != nil {
			return err
		}
	default:
		return errors.ErrUnsupported
	}
	return answer.Send(conn)
}

// expose gives the step the file of a hit. A hard link survives eviction, and shows no other entry.
func expose(e toolstore.Entry, path string) (err error) {
	if e.Size == 0 {
		err = unix.Mknod(path, unix.S_IFREG|0o444, 0)
	} else {
		err = os.Link(e.Path, path)
	}
	if err == nil || errors.Is(err, fs.ErrExist) {
		return nil
	}
	// The store may be on a file system of its own.
	content, err := e.Open()
	if err != nil {
		return err
	}
	defer content.Close()
	return atomicfile.WriteFunc(path, 0o444, func(w io.Writer) error {
		_, err := io.Copy(w, content)
		return err
	})
}

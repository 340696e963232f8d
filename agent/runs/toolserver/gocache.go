package toolserver

import (
	"bufio"
	"context"
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/runs/toolclient"
	"github.com/slipway-ci/slipway/agent/runs/toolstore"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/retry"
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
			s.answerAllGo(ctx, session, conn)
		})
		if !started {
			_ = conn.Close()
		}
	}
}

// answerAllGo returns at the first error. The end of the connection refuses a put without reading it.
func (s *Server) answerAllGo(ctx context.Context, session *cache, conn net.Conn) {
	in := bufio.NewReaderSize(conn, toolclient.MaxObserved)
	observed, err := toolclient.ReceiveObserved(in)
	under := newConditions(s.attempt.Load(), observed, "")
	for err == nil {
		err = s.answerGo(ctx, session, under, in, conn)
	}
}

// findGo counts the request, which does not say whether it is for a test's result.
func findGo(ctx context.Context, c *cache, under *conditions, key toolstore.Key) (toolstore.Entry, bool) {
	e, ok := c.Find(ctx, key)
	if ok && toolclient.IsGoTestResult(e.Path, e.Size) {
		ok = false // version 0.5.0 has stored it without its conditions
	}
	// After a test's result, Go asks for its coverage profile. A run without one has stored an empty entry there.
	mayBeProfile := e.Size == 0 && c.replayed.Load()
	if !ok || mayBeProfile {
		result, found := c.findResult(ctx, under, key)
		if found {
			e = result
			ok = true
		}
	}
	c.Count(e, ok)
	return e, ok
}

// answerGo handles one request.
func (s *Server) answerGo(ctx context.Context, session *cache, under *conditions, in io.Reader, out io.Writer) error {
	m, err := toolclient.Receive(in)
	if err != nil {
		return err
	}
	isPut := m.Kind == toolclient.Put || m.Kind == toolclient.PutResult
	answer := toolclient.Message{Kind: toolclient.Done}
	switch {
	case m.Kind == toolclient.Get:
		e, ok := findGo(ctx, session, under, m.Key)
		if !ok {
			session.explainMiss(ctx, under, m.Key)
			break
		}
		err = expose(e, toolclient.FileOf(s.cfg.Hits, e.Digest))
		session.Warn("cannot give a hit to the step", err)
		if err == nil {
			answer = toolclient.Message{Kind: toolclient.Hit, Digest: e.Digest, Size: e.Size, Written: e.Written.UnixNano()}
		}
	case isPut && m.Size >= 0:
		body := io.LimitReader(in, m.Size)
		if m.Kind == toolclient.PutResult {
			err = session.putResult(under, m.Key, body, m.Size, &m.Digest)
		} else {
			err = session.Put(m.Key, body, m.Size, &m.Digest)
		}
		if err == nil {
			_, err = io.Copy(io.Discard, body) // an attempt that only reads has left it
		}
		if err != nil {
			return err
		}
	default:
		return errors.ErrUnsupported
	}
	return answer.Send(out)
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

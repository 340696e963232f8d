package stepshell

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	heartbeatInterval = time.Second
	ctrlC             = 3
)

// session is the server's side of a connection.
type session struct {
	conn     *net.UnixConn
	input    io.Reader
	terminal bool
	hangUp   func()
	busy     atomic.Bool
}

// send is safe for concurrent use, because a frame is one write.
func (s *session) send(f Frame) {
	err := json.NewEncoder(s.conn).Encode(f)
	if err != nil {
		s.hangUp()
	}
}

// sendHeartbeats detects a client that has gone. A read cannot distinguish that from the end of the input.
func (s *session) sendHeartbeats(ctx context.Context) {
	ticker := time.NewTicker(heartbeatInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			s.send(Frame{Busy: s.busy.Load()})
		case <-ctx.Done():
			return
		}
	}
}

// text returns the stream for output that has passed through no terminal.
func (s *session) text() io.Writer { return output{session: s, stderr: true, crlf: s.terminal} }

func (s *session) say(format string, args ...any) {
	fmt.Fprintf(s.text(), "slipway: "+format+"\n", args...)
}

// watchInterrupt calls interrupt on Ctrl-C until stop, which returns the other input to the session.
func (s *session) watchInterrupt(interrupt func()) (stop func()) {
	var typed []byte
	var reading sync.WaitGroup
	reading.Go(func() {
		key := make([]byte, 1)
		for len(typed) < chunkSize {
			_, err := io.ReadFull(s.input, key)
			if err != nil {
				return
			}
			typed = append(typed, key[0])
			if key[0] == ctrlC {
				typed = nil
				interrupt()
			}
		}
	})
	return func() {
		_ = s.conn.SetReadDeadline(time.Now()) // a closed connection ends the read too
		reading.Wait()
		_ = s.conn.SetReadDeadline(time.Time{})
		s.input = io.MultiReader(bytes.NewReader(typed), s.input)
	}
}

// output is a stream of a session. It discards what it cannot send.
type output struct {
	session      *session
	stderr, crlf bool
}

func (o output) Write(data []byte) (int, error) {
	n := len(data)
	if o.crlf {
		data = bytes.ReplaceAll(data, []byte("\n"), []byte("\r\n"))
	}
	for chunk := range slices.Chunk(data, chunkSize) {
		o.session.send(Frame{Data: chunk, Stderr: o.stderr})
	}
	return n, nil
}

package proxy

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
)

const (
	// maxBufferedBody is the largest request body that is kept for another attempt.
	maxBufferedBody = 64 << 10
	// maxShortBody is the largest body that is written together with the headers, so that no response overtakes it.
	maxShortBody = 2 << 10
)

var errBodyTaken = errors.New("the request body belongs to another attempt")

// body lets several attempts send one request body. A small body is buffered.
// A larger one is streamed, and can go to another attempt until it is first read.
type body struct {
	buffered []byte
	stream   io.Reader
	// The trailers are copied from received to sent at the end of the stream.
	received, sent http.Header
	reads          atomic.Int64
	eof            atomic.Bool
	broken         atomic.Bool // the client did not send a complete, valid body

	mu      sync.Mutex
	current *bodyReader
	started bool
}

// newBody returns nil for a request without a body.
func newBody(req *http.Request, trailer http.Header) (*body, error) {
	switch {
	case req.Body == nil:
		return nil, nil
	case req.ContentLength < 0 || req.ContentLength > maxBufferedBody:
		return &body{stream: req.Body, received: trailer, sent: req.Trailer}, nil
	}
	b := &body{buffered: make([]byte, req.ContentLength)}
	_, err := io.ReadFull(req.Body, b.buffered)
	b.broken.Store(err != nil)
	return b, err
}

func (b *body) streams() bool { return b != nil && b.stream != nil }

func (b *body) long() bool { return b != nil && (b.stream != nil || len(b.buffered) > maxShortBody) }

func (b *body) failed() bool { return b != nil && b.broken.Load() }

// unread reports whether the client may still be sending.
func (b *body) unread() bool { return b.streams() && !b.eof.Load() }

// abandoned is closed when the current attempt's transport closes a streamed body.
func (b *body) abandoned() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current == nil {
		return nil
	}
	return b.current.closed
}

// attach gives req a reader of the body. With a gate, reading a streamed body blocks until the gate is closed.
func (b *body) attach(req *http.Request, gate <-chan struct{}) error {
	if b == nil {
		return nil
	}
	req.GetBody = func() (io.ReadCloser, error) {
		if b.stream == nil {
			return io.NopCloser(bytes.NewReader(b.buffered)), nil
		}
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.started {
			return nil, errBodyTaken
		}
		b.current = &bodyReader{body: b, gate: gate, closed: make(chan struct{})}
		return b.current, nil
	}
	var err error
	req.Body, err = req.GetBody()
	return err
}

// reclaim takes the body from a failed attempt, and reports whether it can be sent again.
func (b *body) reclaim() bool {
	if !b.streams() {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.current != nil {
		_ = b.current.Close()
		b.current = nil
	}
	return !b.started
}

// bodyReader is one attempt's view of a streamed body.
type bodyReader struct {
	body   *body
	gate   <-chan struct{}
	closed chan struct{}
	once   sync.Once
}

func (r *bodyReader) Read(p []byte) (int, error) {
	if r.gate != nil {
		select {
		case <-r.gate:
		case <-r.closed:
			return 0, errBodyTaken
		}
	}
	b := r.body
	b.mu.Lock()
	mine := b.current == r
	b.started = b.started || mine
	b.mu.Unlock()
	if !mine {
		return 0, errBodyTaken
	}
	n, err := b.stream.Read(p)
	b.reads.Add(1)
	if errors.Is(err, io.EOF) {
		for name := range b.sent {
			b.sent[name] = b.received[name]
		}
		b.eof.Store(true)
	} else if err != nil {
		b.broken.Store(true)
	}
	return n, err
}

func (r *bodyReader) Close() error {
	r.once.Do(func() { close(r.closed) })
	return nil
}

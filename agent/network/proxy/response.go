package proxy

import (
	"errors"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
)

// flushDelay is how long a part of a response may stay in the proxy's buffers while the backend is silent.
const flushDelay = 10 * time.Millisecond

// refusal reports whether a status tells the client to stop sending its body. Clients such as curl and Go's do so.
func refusal(status int) bool { return status >= http.StatusMultipleChoices }

// prepareClient sets what net/http needs to know before it writes a final response.
// Until RoundTrip has returned, ReverseProxy may write a 1xx response from another goroutine and clear the header.
func (e *exchange) prepareClient() {
	h := e.writer.Header()
	h["Content-Type"] = nil // keeps net/http from guessing one
	unread := e.in.ProtoMajor == 1 && e.body.unread()
	// If the upload is cut short, its rest must not be read as the next request.
	if unread || e.server.retiring.Load() {
		h.Set("Connection", "close") // GOAWAY in HTTP/2
	}
	if unread {
		_ = http.NewResponseController(e.writer).EnableFullDuplex() // otherwise net/http may discard 256 KiB of the upload
		lingerAfter(e.in)
	}
}

// prepareResponse adapts a backend's final response to the client's protocol.
func (e *exchange) prepareResponse(res *http.Response) {
	r := &e.relay
	r.exchange, r.response, r.source, r.left = e, res, res.Body, res.ContentLength
	r.awaitsUpload = e.upload != nil && !refusal(res.StatusCode)
	res.Body = r
	switch {
	case e.in.Method == http.MethodHead:
		r.left = 0
	case res.StatusCode == http.StatusNotModified || res.StatusCode == http.StatusNoContent:
		r.left, r.eof = 0, res.ContentLength > 0
		delete(res.Header, "Content-Length") // Go's HTTP/2 client would expect a body
	case len(res.Trailer) > 0 && e.in.ProtoMajor == 1:
		delete(res.Header, "Content-Length") // only a chunked response has trailers
	case e.call.duplex && refusal(res.StatusCode) && res.ContentLength != 0:
		res.Header.Set(statusHeader, strconv.Itoa(res.StatusCode))
		res.StatusCode = http.StatusOK
	}
	// ReverseProxy flushes event streams and responses of unknown length itself, from a goroutine of its own.
	const events = "text/event-stream"
	if t := res.Header.Get("Content-Type"); len(t) >= len(events) && strings.EqualFold(t[:len(events)], events) {
		res.ContentLength = -1
	}
	r.buffered = res.ContentLength >= 0
}

// restoreStatus reverses what prepareResponse does to a refusal in a duplex call.
func restoreStatus(res *http.Response) {
	if status, _ := strconv.Atoi(res.Header.Get(statusHeader)); refusal(status) && status <= 999 {
		res.StatusCode = status
	}
	delete(res.Header, statusHeader)
}

// relay is the response body that ReverseProxy copies to the client.
type relay struct {
	exchange     *exchange
	response     *http.Response
	source       io.ReadCloser
	left         int64 // bytes; negative if unknown
	eof          bool
	broken       bool // the body ended with an error
	buffered     bool // ReverseProxy does not flush what it writes
	awaitsUpload bool // the body ends only when the upload has ended
	flushing     sync.WaitGroup
}

func (r *relay) Read(p []byte) (int, error) {
	if !r.buffered {
		return r.read(p)
	}
	f := &r.exchange.server.flusher
	f.add(r)
	n, err := r.read(p)
	f.remove(r)
	if err == nil || errors.Is(err, io.EOF) {
		return n, err
	}
	if n > 0 {
		return n, nil // the next call gets the error again
	}
	r.flush() // the client gets what has arrived before its connection is aborted
	return 0, err
}

func (r *relay) read(p []byte) (n int, err error) {
	u := r.exchange.upload
	if r.awaitsUpload && r.left == 0 {
		u.outliveResponse()
	}
	if !r.eof {
		n, err = r.source.Read(p)
		r.left -= int64(n)
		r.eof = errors.Is(err, io.EOF)
		r.broken = err != nil && !r.eof
	}
	if r.awaitsUpload && (r.left == 0 || r.eof) {
		u.outliveResponse()
	}
	switch {
	case !r.eof:
		return n, err
	case r.awaitsUpload && n > 0:
		return n, nil // the client gets these bytes before the wait
	case r.awaitsUpload:
		u.wait(r.exchange.server.tasks)
	}
	return n, io.EOF
}

func (r *relay) flush() { _ = http.NewResponseController(r.exchange.writer).Flush() }

func (r *relay) Close() error {
	r.exchange.upload.end() // in HTTP/2, Close would wait for the client's next bytes
	for name := range r.response.Trailer {
		delete(r.exchange.writer.Header(), name) // a header of the same name would be repeated in the trailer
	}
	return r.source.Close()
}

// flusher flushes the responses that are waiting for their backend. All of them share one timer,
// so that a response that arrives in one piece costs neither a timer nor an extra write.
type flusher struct {
	mu      sync.Mutex
	waiting map[*relay]struct{}
	armed   bool
}

func (f *flusher) add(r *relay) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.waiting[r] = struct{}{}
	if !f.armed {
		f.armed = true
		time.AfterFunc(flushDelay, f.flush)
	}
}

// remove returns once the caller may use the response writer again.
func (f *flusher) remove(r *relay) {
	f.mu.Lock()
	delete(f.waiting, r)
	f.mu.Unlock()
	r.flushing.Wait()
}

func (f *flusher) flush() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for r := range f.waiting {
		r.flushing.Go(r.flush) // a slow client must not delay the others
	}
	clear(f.waiting)
	f.armed = false
}

package proxy

import (
	"context"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

const (
	// uploadStall is how long an upload may make no progress after its response is complete.
	uploadStall = 30 * time.Second
	// closeDelay lets the transport flush the end of a request, which it does after it has reported the request as written.
	closeDelay = time.Second
)

// upload is one attempt to send a request body that the response may overtake. The body is
// sent to its end even after a complete response, unless that response is a refusal.
type upload struct {
	body    *body
	sized   bool // the client has declared the length
	ctx     context.Context
	cancel  context.CancelFunc
	unlink  func() bool   // from the client's context
	written chan struct{} // signals that finished was set

	mu       sync.Mutex
	conn     *backendConn // nil in HTTP/2
	finished bool         // the transport has stopped writing
	complete bool         // and has written everything
	watchdog *time.Timer
}

// startUpload returns the request to send. The caller must call end.
func startUpload(req *http.Request, b *body) (*upload, *http.Request) {
	u := &upload{body: b, sized: req.ContentLength > 0, written: make(chan struct{}, 1)}
	u.ctx, u.cancel = context.WithCancel(context.WithoutCancel(req.Context()))
	u.unlink = context.AfterFunc(req.Context(), u.abort)
	trace := &httptrace.ClientTrace{GotConn: u.gotConn, WroteRequest: u.wroteRequest, PutIdleConn: u.putIdleConn}
	return u, req.WithContext(httptrace.WithClientTrace(u.ctx, trace))
}

// gotConn runs again if the transport finds that an idle connection was closed.
func (u *upload) gotConn(info httptrace.GotConnInfo) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.closeConn()
	u.finished, u.complete = false, false
	if u.conn, _ = info.Conn.(*backendConn); u.conn != nil && u.ctx.Err() == nil {
		u.conn.owner.Store(u)
	}
}

func (u *upload) wroteRequest(info httptrace.WroteRequestInfo) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.finished, u.complete = true, info.Err == nil
	select {
	case u.written <- struct{}{}:
	default:
	}
}

// putIdleConn gives the connection back to the transport, which reuses it.
func (u *upload) putIdleConn(err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if err == nil && u.conn != nil {
		u.conn.owner.CompareAndSwap(u, nil)
	}
}

// closeConn closes the connection if the upload still owns it. The caller holds u.mu.
func (u *upload) closeConn() {
	if u.conn == nil || !u.conn.owner.CompareAndSwap(u, nil) {
		return
	}
	if socket := u.conn.Conn; u.complete && u.watchdog != nil {
		time.AfterFunc(closeDelay, func() { _ = socket.Close() })
	} else {
		_ = socket.Close()
	}
}

func (u *upload) state() (conn *backendConn, finished bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.conn, u.finished
}

// outliveResponse is called when the response is complete. The client may now disconnect while the end of
// its body is still on the way, so only a stall cancels the upload from here on.
func (u *upload) outliveResponse() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.watchdog != nil || !u.unlink() {
		return
	}
	seen := u.body.reads.Load()
	u.watchdog = time.AfterFunc(uploadStall, func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		if reads := u.body.reads.Load(); reads != seen && u.ctx.Err() == nil {
			seen = reads
			u.watchdog.Reset(uploadStall)
			return
		}
		u.cancel()
	})
}

// wait returns when the body has been sent or the backend accepts no more of it. The response must have been read to its end.
func (u *upload) wait(tasks *lifecycle.Tasks) {
	conn, finished := u.state()
	var abandoned <-chan struct{}
	switch {
	case finished:
		return
	case conn != nil:
		// The transport no longer reads this connection, and would not notice its end while the client is silent.
		tasks.Go("upload", func(context.Context) {
			_, _ = io.Copy(io.Discard, conn.Conn)
			u.cancel()
		})
	case !u.sized:
		return // in an HTTP/2 stream such as gRPC's, the client waits for the end of the response
	default:
		abandoned = u.body.abandoned()
	}
	for ; !finished; _, finished = u.state() {
		select {
		case <-u.written:
		case <-abandoned:
			return
		case <-u.ctx.Done():
			return
		}
	}
}

func (u *upload) abort() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.cancel()
	u.closeConn()
	if u.watchdog != nil {
		u.watchdog.Stop()
	}
}

// end stops the upload and releases its resources. It accepts nil and repeated calls.
func (u *upload) end() {
	if u != nil {
		u.unlink()
		u.abort()
	}
}

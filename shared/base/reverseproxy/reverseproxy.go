// Package reverseproxy forwards requests whose response may end before their body has arrived.
package reverseproxy

import (
	"io"
	"net/http"
	"net/http/httputil"
	"sync/atomic"
)

// Serve calls proxy.ServeHTTP, but leaves closing the request body to the server, which first ends the response.
//
// The proxy and its transport would close that body themselves. Closing it waits for the client's next bytes,
// so a client that stops sending and waits for the response would never get it.
func Serve(proxy *httputil.ReverseProxy, w http.ResponseWriter, r *http.Request) {
	if r.ContentLength != 0 && r.Body != nil {
		r = r.WithContext(r.Context()) // a copy, because the server keeps the original
		r.Body = &body{source: r.Body}
	}
	proxy.ServeHTTP(w, r)
}

// body refuses reads once it is closed, because a transport can outlive its handler.
type body struct {
	source io.Reader
	closed atomic.Bool
}

func (b *body) Read(p []byte) (int, error) {
	if b.closed.Load() {
		return 0, http.ErrBodyReadAfterClose
	}
	return b.source.Read(p)
}

func (b *body) Close() error {
	b.closed.Store(true)
	return nil
}

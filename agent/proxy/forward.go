package proxy

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/textproto"
	"strings"
	"sync"
)

const (
	// callerHeader tells an instance which service is calling. The public cannot set it.
	callerHeader = "Slipway-Caller"
	// callHeader and failureHeader exist only between proxies.
	callHeader    = "Slipway-Call"
	failureHeader = "Slipway-Failure"

	// maxRepeats bounds how often a safe request is sent again after an instance may
	// have seen it. A request that crashes instances must not reach all of them.
	maxRepeats = 2
)

// forwardingHeaders are those that ReverseProxy removes before it calls Rewrite.
var forwardingHeaders = []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"}

// exchange is one HTTP request on its way to an instance. It is the Transport of that request's ReverseProxy.
type exchange struct {
	server *server
	writer http.ResponseWriter
	call   call
	from   string // the fingerprint of the calling proxy, if there is one

	request  *http.Request
	body     *body
	response *http.Response
	instance *instance // to release
	repeats  int
}

// forward serves a call. If the request comes from another proxy, from is that proxy's fingerprint.
func (s *server) forward(w http.ResponseWriter, req *http.Request, c call, from string, rewrite func(*httputil.ProxyRequest)) {
	e := &exchange{server: s, writer: w, call: c, from: from}
	defer func() {
		if e.instance != nil {
			e.instance.release()
		}
	}()
	s.reverseProxy(w, req, e, from != "", func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", "backend" // each transport dials one address
		rewrite(r)
		if !c.public() {
			r.Out.Header.Set(callerHeader, c.caller.String())
		}
	})
}

func (s *server) reverseProxy(w http.ResponseWriter, req *http.Request, transport http.RoundTripper, mesh bool, rewrite func(*httputil.ProxyRequest)) {
	if req.Method == http.MethodConnect {
		http.Error(w, "slipway: CONNECT is not supported", http.StatusMethodNotAllowed)
		return
	}
	w.Header()["Content-Type"] = nil // keeps net/http from guessing one
	proxy := httputil.ReverseProxy{
		Transport: transport, BufferPool: &s.buffers, ErrorLog: s.httpLog,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.RawQuery = r.In.URL.RawQuery // the proxy does not interpret it
			h := r.Out.Header
			delete(h, "Expect") // answered here, when the body is first read
			if strings.Contains(strings.ToLower(h.Get("Upgrade")), "h2c") {
				// Requests inside an upgraded connection would bypass the header checks.
				delete(h, "Upgrade")
				delete(h, "Connection")
			}
			deleteHeaders(h, callHeader) // and callerHeader, of which it is a prefix
			rewrite(r)
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) { s.fail(w, req, err, mesh) },
	}
	proxy.ServeHTTP(w, req)
}

// deleteHeaders deletes the headers with a prefix. Underscores count as hyphens, as they do for CGI and WSGI.
func deleteHeaders(h http.Header, prefix string) {
	for name := range h {
		if len(name) >= len(prefix) && name[0] == prefix[0] && strings.EqualFold(strings.ReplaceAll(name[:len(prefix)], "_", "-"), prefix) {
			delete(h, name)
		}
	}
}

func keepForwardingHeaders(r *httputil.ProxyRequest) {
	for _, name := range forwardingHeaders {
		if v, ok := r.In.Header[name]; ok {
			r.Out.Header[name] = v
		}
	}
}

func isUpgrade(req *http.Request) bool { return len(req.Header["Upgrade"]) > 0 }

// fail answers a request that no instance has answered.
func (s *server) fail(w http.ResponseWriter, req *http.Request, err error, mesh bool) {
	f := asFailure(err)
	if mesh {
		w.Header().Set(failureHeader, f.encode())
	}
	if req.Context().Err() == nil && (!mesh || f.kind != undelivered) {
		s.logFailure(f)
	}
	http.Error(w, "slipway: "+f.message, f.status())
}

func (e *exchange) RoundTrip(req *http.Request) (*http.Response, error) {
	var err error
	e.request = req
	if e.body, err = newBody(req); err != nil {
		return nil, &failure{kind: broken, message: "cannot read the request body", cause: err}
	}
	if e.from != "" {
		err = e.server.dispatchLocal(req.Context(), e.from, e.call, e)
	} else {
		err = e.server.dispatch(req.Context(), e.call, e)
	}
	return e.response, err
}

func (e *exchange) toInstance(in *instance) error {
	req := e.request
	if e.call.gated {
		req = req.WithContext(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{
			GotConn: func(httptrace.GotConnInfo) { e.writer.WriteHeader(http.StatusProcessing) },
		}))
	} else if e.body != nil {
		req = req.WithContext(req.Context()) // a copy, for this attempt's reader
	}
	if err := e.body.attach(req, nil); err != nil {
		return err
	}
	res, err := in.RoundTrip(req)
	if err != nil {
		return e.classify(asFailure(err))
	}
	delete(res.Header, failureHeader) // an instance must not make another proxy repeat a request
	e.response, e.instance = res, in
	return nil
}

func (e *exchange) toHost(h *host, c call) error {
	req := e.request.WithContext(e.request.Context())
	var gate chan struct{}
	openGate := func() {}
	if e.body.streams() {
		// The body stays unread until the other proxy has a connection to an instance.
		c.gated, gate = true, make(chan struct{})
		openGate = sync.OnceFunc(func() { close(gate) })
		trace := httptrace.ContextClientTrace(req.Context()) // ReverseProxy's, which relays 1xx responses
		relay := trace.Got1xxResponse
		own := *trace
		own.Got1xxResponse = func(code int, header textproto.MIMEHeader) error {
			if code != http.StatusProcessing {
				return relay(code, header)
			}
			openGate()
			return nil
		}
		req = req.WithContext(tracedContext{req.Context(), trace, &own})
	}
	req.Header = req.Header.Clone()
	req.Header.Set(callHeader, c.encode())
	if err := e.body.attach(req, gate); err != nil {
		return err
	}
	res, err := h.RoundTrip(req)
	if err != nil {
		return e.classify(asFailure(err))
	}
	if text := res.Header.Get(failureHeader); text != "" {
		f := e.classify(parseFailure(text))
		_ = res.Body.Close()
		return f
	}
	openGate()
	e.response = res
	return nil
}

// tracedContext replaces a context's client trace. httptrace.WithClientTrace would also call the old one.
type tracedContext struct {
	context.Context
	old, own *httptrace.ClientTrace
}

func (c tracedContext) Value(key any) any {
	if v := c.Context.Value(key); v != c.old {
		return v
	}
	return c.own
}

// classify decides whether the request may go elsewhere after a failed attempt.
func (e *exchange) classify(f *failure) *failure {
	kind := f.kind
	method := e.request.Method
	switch safe := method == http.MethodGet || method == http.MethodHead || method == http.MethodOptions; {
	case !e.body.reclaim():
		kind = broken
	case kind == broken && safe && e.from == "" && e.repeats < maxRepeats:
		e.repeats++
		kind = unanswered
	}
	return &failure{kind: kind, message: f.message, cause: f.cause, hints: f.hints}
}

// bufferPool recycles the buffers with which response bodies are copied.
type bufferPool struct{ pool sync.Pool }

const copyBufferSize = 32 << 10

func (p *bufferPool) Get() []byte {
	if b, ok := p.pool.Get().(*[copyBufferSize]byte); ok {
		return b[:]
	}
	return make([]byte, copyBufferSize)
}

func (p *bufferPool) Put(b []byte) { p.pool.Put((*[copyBufferSize]byte)(b)) }

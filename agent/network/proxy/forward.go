package proxy

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"net/http/httputil"
	"net/textproto"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/reverseproxy"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// callerHeader tells an instance which service is calling. The public cannot set it.
	callerHeader = "Slipway-Caller"
	// callHeader, failureHeader and statusHeader exist only between proxies.
	callHeader    = "Slipway-Call"
	failureHeader = "Slipway-Failure"
	statusHeader  = "Slipway-Status"

	// maxRepeats bounds how often a safe request is sent again after an instance may
	// have seen it. A request that crashes instances must not reach all of them.
	maxRepeats = 2
)

// exchange is one HTTP request on its way to an instance or an external peer. It is the Transport of that request's ReverseProxy.
type exchange struct {
	server   *server
	writer   http.ResponseWriter
	in       *http.Request // as it was received
	call     call
	from     string // the fingerprint of the calling proxy, if there is one
	external bool
	limits   *service.EgressLimits // of the caller of an external peer

	request  *http.Request
	body     *body
	upload   *upload // of the current attempt; nil for a short body
	response *http.Response
	relay    relay
	instance *instance // to release
	repeats  int
	accepted bool // the calling proxy has been told to send the body
	result   result
}

// forward serves a call. If the request comes from another proxy, from is that proxy's fingerprint.
func (s *server) forward(w http.ResponseWriter, req *http.Request, c call, from string, rewrite func(*httputil.ProxyRequest)) {
	e := &exchange{server: s, writer: w, in: req, call: c, from: from}
	e.result.began = time.Now()
	e.serve(func(r *httputil.ProxyRequest) {
		r.Out.URL.Scheme, r.Out.URL.Host = "http", "backend" // each transport dials one address
		rewrite(r)
		if !c.public() {
			r.Out.Header.Set(callerHeader, c.caller.String())
		}
	})
}

func (e *exchange) serve(rewrite func(*httputil.ProxyRequest)) {
	if e.in.Method == http.MethodConnect {
		http.Error(e.writer, "slipway: CONNECT is not supported", http.StatusMethodNotAllowed)
		return
	}
	defer func() {
		e.upload.end()
		e.count()
		if e.instance != nil {
			e.instance.release()
		}
	}()
	proxy := httputil.ReverseProxy{
		Transport: e, BufferPool: &e.relay, ErrorLog: e.server.httpLog,
		Rewrite: func(r *httputil.ProxyRequest) { rewriteRequest(r, rewrite) },
		ModifyResponse: func(res *http.Response) error {
			if r, ok := res.Body.(*relay); ok { // not through e, which would allocate a closure
				r.exchange.prepareClient()
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			e.result.failure = asFailure(err)
			e.prepareClient()
			e.server.fail(w, e.in, err, e.from != "")
		},
	}
	reverseproxy.Serve(&proxy, e.writer, e.in)
}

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
	e.request = req
	if err := e.deliver(); err != nil {
		return nil, err
	}
	if e.response.StatusCode != http.StatusSwitchingProtocols {
		e.prepareResponse(e.response)
	} else {
		e.count() // a WebSocket may stay open for days
	}
	return e.response, nil
}

// deliver sets e.response, or returns why there is none.
func (e *exchange) deliver() (err error) {
	ctx := e.request.Context()
	switch {
	case !e.in.ProtoAtLeast(1, 1):
		// An HTTP/1.0 client would take a 1xx response for the final one.
		httptrace.ContextClientTrace(ctx).Got1xxResponse = func(int, textproto.MIMEHeader) error { return nil }
	case e.request.Body != nil && len(e.in.Header["Expect"]) > 0 && e.in.ProtoMajor == 1:
		// net/http would answer on the first read, which races with the instance's own responses.
		clear(e.writer.Header())
		e.writer.WriteHeader(http.StatusContinue)
	}
	if e.body, err = newBody(e.request, e.in.Trailer); err != nil {
		return &failure{kind: broken, message: "cannot read the request body", cause: err}
	}
	switch {
	case e.external:
		e.response, err = e.send(e.server.egress.transportFor(e.limits), e.request, nil)
		return err
	case e.from != "":
		return e.server.dispatchLocal(ctx, e.from, e.call, e)
	}
	return e.server.dispatch(ctx, e.call, e)
}

// send makes one attempt. With a gate, a streamed body is held back until the gate is closed.
func (e *exchange) send(to http.RoundTripper, req *http.Request, gate <-chan struct{}) (*http.Response, error) {
	if e.body.long() {
		e.upload, req = startUpload(req, e.body)
	} else if e.body != nil && req == e.request {
		req = req.WithContext(req.Context()) // a copy, for this attempt's reader
	}
	if err := e.body.attach(req, gate); err != nil {
		return nil, err
	}
	res, err := to.RoundTrip(req)
	if err != nil {
		e.upload.end()
	}
	return res, err
}

func (e *exchange) toInstance(in *instance) error {
	req := e.request
	if e.call.gated {
		req = req.WithContext(httptrace.WithClientTrace(req.Context(), &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) {
			if !e.accepted {
				e.accepted = true
				e.writer.WriteHeader(http.StatusProcessing)
			}
		}}))
	}
	sent := time.Now()
	res, err := e.send(in, req, nil)
	if err != nil {
		e.countDropped(in, time.Since(sent))
		return e.classify(asFailure(err))
	}
	delete(res.Header, failureHeader) // an instance must not make another proxy repeat a request
	delete(res.Header, statusHeader)
	e.response, e.instance = res, in
	e.result.status, e.result.latency = res.StatusCode, time.Since(sent)
	return nil
}

func (e *exchange) toHost(h *host, c call) error {
	req := e.request.WithContext(e.request.Context())
	var gate chan struct{}
	openGate := func() {}
	if e.body.streams() {
		// The body stays unread until the other proxy has a connection to an instance.
		c.gated, c.duplex, gate = true, true, make(chan struct{})
		openGate = sync.OnceFunc(func() { close(gate) })
		trace := httptrace.ContextClientTrace(req.Context()) // ReverseProxy's, which relays 1xx responses
		own, accepted := *trace, false
		own.Got1xxResponse = func(code int, header textproto.MIMEHeader) error {
			if accepted || code != http.StatusProcessing {
				return trace.Got1xxResponse(code, header)
			}
			accepted = true
			openGate()
			return nil
		}
		req = req.WithContext(tracedContext{req.Context(), trace, &own})
	}
	req.Header = req.Header.Clone()
	req.Header.Set(callHeader, c.encode())
	res, err := e.send(h, req, gate)
	if err != nil {
		return e.classify(asFailure(err))
	}
	if text := res.Header.Get(failureHeader); text != "" {
		f := e.classify(parseFailure(text))
		e.upload.end()
		_ = res.Body.Close()
		return f
	}
	if c.duplex {
		restoreStatus(res)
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

package proxy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/slipway-ci/slipway/shared/service"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of TestDifferential")
	seeds     = flag.Uint64("seeds", 100, "how many seeds TestDifferential tries")
)

// message is the generated part of a request or response.
type message struct {
	header, trailer http.Header
	body            []byte
	sized           bool // has Content-Length
}

// scenario is a request and the instance's response to it.
type scenario struct {
	method, path, query string
	request, response   message
	status              int
	hints               []http.Header // of 103 responses
	announced           bool          // the response's trailers
	expect              bool
	// early: the second half of the request is sent only after the client has the response's headers.
	early bool
	// pieces are the offsets in the response body at which the instance waits until the client has everything so far.
	pieces []int
}

// received is what one side has seen.
type received struct {
	Line            string
	Hints           []http.Header
	Header, Trailer http.Header
	Body            string
}

func pick[T any](r *rand.Rand, options ...T) T { return options[r.IntN(len(options))] }

func digest(body []byte, err error) string {
	return fmt.Sprintf("%d bytes, %x, error %v", len(body), sha256.Sum256(body), err)
}

func randomFields(r *rand.Rand, most int, names ...string) http.Header {
	h := http.Header{}
	for range r.IntN(most + 1) {
		h.Add(pick(r, names...), pick(r, "", "a", "a, b", `"q;=\"`, "caf\xc3\xa9", "\xe9", "a\tb  c", "%2F", strings.Repeat("long", 200)))
	}
	return h
}

func randomMessage(r *rand.Rand, names ...string) message {
	names = append(names, "X-A", "x-lower", "X_Under", "Server-Timing", "Cache-Control", "Content-Encoding", "Via", "Slipway-Callback")
	m := message{header: randomFields(r, 8, names...), sized: r.IntN(2) == 0}
	m.body = make([]byte, pick(r, 0, 1, 100, maxShortBody+1, 4096, 5000, maxBufferedBody, maxBufferedBody+1, r.IntN(700<<10)))
	_, _ = rand.NewChaCha8([32]byte{byte(r.Uint32())}).Read(m.body)
	copy(m.body, "<html>") // invites a guess of the Content-Type
	if r.IntN(2) == 0 {
		m.header.Set("Content-Type", pick(r, "application/json", "text/event-stream", "application/x-www-form-urlencoded"))
	}
	if r.IntN(3) == 0 {
		m.trailer = randomFields(r, 3, "X-Checksum", "Server-Timing", "Grpc-Status")
	}
	return m
}

// newScenario generates only what the client's protocol can carry directly.
func newScenario(seed uint64, http2Client, http2Instance bool) *scenario {
	r := rand.New(rand.NewPCG(seed, 0))
	s := &scenario{
		method:   pick(r, "GET", "GET", "HEAD", "POST", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "PROPFIND"),
		query:    pick(r, "", "", "?", "?a=1&a=2", "?x=1;y=%zz", "?q=a+b%20c|{}", "?next=/a//b?c"),
		status:   pick(r, 200, 200, 200, 201, 204, 206, 302, 304, 404, 418, 500, 503),
		request:  randomMessage(r, "Accept", "Accept-Encoding", "Authorization", "Range", "If-None-Match", "Origin"),
		response: randomMessage(r, "Set-Cookie", "Location", "Etag", "Vary", "Www-Authenticate", "Server"),
	}
	for i := range 1 + r.IntN(4) {
		segment := pick(r, "a", "", ".", "..", "a%2Fb", "%2e%2E", "%41", "a%20b", "a+b;c=d", "@:,[]", "a|b", "{x}", `^"\`, "caf\xc3\xa9", "%00")
		if i == 0 && segment == "" {
			segment = "a" // Go's client cannot send //a|b; see TestPathsAndTrailers
		}
		s.path += "/" + segment
	}
	s.request.header.Set("User-Agent", pick(r, "", "test/1"))
	if r.IntN(3) == 0 {
		s.request.header.Set("Cookie", "a=1; b=2")
		s.request.header.Set("Te", "trailers")
	}
	s.response.header.Set("Date", "Mon, 01 Jan 2024 00:00:00 GMT")
	for range pick(r, 0, 0, 1, 2) {
		s.hints = append(s.hints, http.Header{"Link": {fmt.Sprintf("</%d.css>; rel=preload", r.IntN(100))}})
	}
	if s.method == "HEAD" || s.method == "GET" && r.IntN(4) > 0 {
		s.request.body = nil
	}
	if len(s.request.body) == 0 {
		s.request.trailer, s.request.sized = nil, true
	}
	s.request.sized = s.request.sized && (len(s.request.trailer) == 0 || http2Client)
	s.response.sized = s.response.sized && len(s.response.trailer) == 0
	s.announced = r.IntN(2) == 0
	if s.status == http.StatusNotModified {
		s.response.header.Del("Content-Type") // net/http removes it in HTTP/1.1 only
	}
	if s.method == "HEAD" || s.status == http.StatusNoContent || s.status == http.StatusNotModified {
		s.response.trailer = nil
		s.response.sized = s.response.sized && (!http2Client || s.method == "HEAD") // Go's HTTP/2 client would expect a body
		return s
	}
	streamed := !s.request.sized || len(s.request.body) > maxBufferedBody
	stops := refusal(s.status) && (http2Client || http2Instance) // Go's HTTP/2 client stops sending
	s.early = streamed && !stops && len(s.response.body) > 0 && r.IntN(2) == 0
	s.expect = !s.early && len(s.request.body) > 0 && r.IntN(4) == 0
	if size := len(s.response.body); size > 0 && r.IntN(3) == 0 {
		s.pieces = []int{0, r.IntN(size), size - 1}
	}
	return s
}

// trial is one run of a scenario.
type trial struct {
	*scenario
	progress chan struct{} // the client has reached the next of pieces
	request  chan received
}

func (tr *trial) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	read := func() {
		body := digest(io.ReadAll(req.Body))
		tr.request <- received{Line: req.Method + " " + req.Host + req.RequestURI, Header: req.Header, Trailer: req.Trailer, Body: body}
	}
	if !tr.early {
		read()
	}
	control, h, m := http.NewResponseController(w), w.Header(), tr.response
	_ = control.EnableFullDuplex()
	for _, hint := range tr.hints {
		maps.Copy(h, hint)
		w.WriteHeader(http.StatusEarlyHints)
		clear(h)
	}
	h["Content-Type"] = nil
	maps.Copy(h, m.header)
	if m.sized {
		h.Set("Content-Length", strconv.Itoa(len(m.body)))
	}
	prefix := http.TrailerPrefix
	if tr.announced {
		h["Trailer"], prefix = slices.Sorted(maps.Keys(m.trailer)), ""
	}
	w.WriteHeader(tr.status)
	if tr.early || len(m.trailer) > 0 && !tr.announced {
		_ = control.Flush()
	}
	if tr.early {
		read()
	}
	sent := 0
	for _, end := range tr.pieces {
		_, _ = w.Write(m.body[sent:end])
		_, sent = control.Flush(), end
		select {
		case <-tr.progress:
		case <-req.Context().Done():
			return
		}
	}
	_, _ = w.Write(m.body[sent:])
	for name, values := range m.trailer {
		delete(h, name)
		h[prefix+name] = values
	}
}

// waitReader is an empty reader that ends when its context does.
type waitReader struct{ context.Context }

func (r waitReader) Read([]byte) (int, error) {
	<-r.Done()
	return 0, io.EOF
}

// run returns what the instance and the client have received.
func (tr *trial) run(t *testing.T, transport http.RoundTripper) (request, response received) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: func(code int, h textproto.MIMEHeader) error {
		if code != http.StatusContinue {
			response.Hints = append(response.Hints, http.Header(h))
		}
		return nil
	}})
	unanswered, answered := context.WithCancel(ctx)
	defer answered()
	m := tr.scenario.request
	req := must(http.NewRequestWithContext(ctx, tr.method, "http://api.test", nil))
	req.URL.Opaque, req.URL.RawQuery, req.URL.ForceQuery = tr.path, strings.TrimPrefix(tr.query, "?"), tr.query != ""
	req.Header = m.header.Clone()
	if half := len(m.body) / 2; len(m.body) > 0 {
		parts := []io.Reader{bytes.NewReader(m.body[:half]), bytes.NewReader(m.body[half:])}
		if tr.early {
			parts = slices.Insert(parts, 1, io.Reader(waitReader{unanswered}))
		}
		req.Body, req.ContentLength, req.Trailer = io.NopCloser(io.MultiReader(parts...)), int64(len(m.body)), m.trailer.Clone()
	}
	if !m.sized {
		req.ContentLength, req.TransferEncoding = -1, []string{"chunked"}
	}
	if tr.expect {
		req.Header.Set("Expect", "100-continue")
	}
	res, err := transport.RoundTrip(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	answered()
	var body bytes.Buffer
	for _, end := range tr.pieces {
		if _, err := io.CopyN(&body, res.Body, int64(end-body.Len())); err != nil {
			t.Fatalf("the first %d bytes of the response did not arrive: %v", end, err)
		}
		tr.progress <- struct{}{}
	}
	if _, err := io.Copy(&body, res.Body); err != nil {
		t.Errorf("cannot read the response: %v", err)
	}
	response.Line, response.Header, response.Trailer = strconv.Itoa(res.StatusCode), res.Header, res.Trailer
	response.Body = digest(body.Bytes(), nil)
	select {
	case request = <-tr.request:
	case <-ctx.Done():
		t.Fatalf("the instance received nothing, and the client %+v", response)
	}
	if want := digest(m.body, nil); request.Body != want {
		t.Errorf("the instance received %s, want %s", request.Body, want)
	}
	// These are the differences that docs/reference/proxy.md lists.
	for _, name := range []string{"X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", callerHeader, "Expect"} {
		delete(request.Header, name)
	}
	if len(m.trailer) > 0 || len(m.body) == 0 {
		delete(request.Header, "Content-Length")
	}
	if !tr.response.sized || tr.status == http.StatusNoContent || tr.status == http.StatusNotModified {
		delete(response.Header, "Content-Length")
	}
	return request, response
}

func transportTo(t *testing.T, http2 bool, dial func() (net.Conn, error)) *http.Transport {
	transport := newTransport(func(context.Context) (net.Conn, error) { return dial() }, time.Minute, http2)
	transport.ExpectContinueTimeout = time.Minute
	t.Cleanup(transport.CloseIdleConnections)
	return transport
}

// TestDifferential sends the same requests directly and through the proxy, and compares what each side receives.
func TestDifferential(t *testing.T) {
	for _, protocol := range []service.Protocol{service.ProtocolHTTP, service.ProtocolHTTP2} {
		for client, http2 := range map[string]bool{"http": false, "http2": true} {
			t.Run(client+" to "+string(protocol), func(t *testing.T) {
				t.Parallel()
				differential(t, http2, protocol)
			})
		}
	}
}

func differential(t *testing.T, http2 bool, protocol service.Protocol) {
	var current atomic.Pointer[trial]
	instance := &http.Server{Protocols: new(http.Protocols), Handler: http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		current.Load().ServeHTTP(w, req)
	})}
	instance.Protocols.SetHTTP1(true)
	instance.Protocols.SetUnencryptedHTTP2(true)
	l := must(net.Listen("tcp", loopback().String()+":0"))
	go func() { _ = instance.Serve(l) }()
	defer instance.Close()

	c := newCluster(t, 2)
	near, far := c.nodes[0], c.nodes[1]
	near.place(c.service("api", protocol, 8080), "api-1", l.Addr())
	c.apply()
	tcp := func(address string) *http.Transport {
		return transportTo(t, http2, func() (net.Conn, error) { return net.Dial("tcp", address) })
	}
	direct := tcp(l.Addr().String())
	routes := map[string]*http.Transport{
		"one host": tcp(near.address(near.ports.HTTP)), "two hosts": tcp(far.address(far.ports.HTTP)),
		"a peer": transportTo(t, http2, func() (net.Conn, error) { return far.dialFrom("api", "api:80") }),
	}
	for seed := *firstSeed; seed < *firstSeed+*seeds && !t.Failed(); seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s := newScenario(seed, http2, protocol == service.ProtocolHTTP2)
			run := func(transport *http.Transport) [2]received {
				tr := &trial{scenario: s, progress: make(chan struct{}, len(s.pieces)), request: make(chan received, 1)}
				current.Store(tr)
				request, response := tr.run(t, transport)
				return [2]received{request, response}
			}
			want := run(direct)
			for name, transport := range routes {
				if diff := cmp.Diff(want, run(transport), cmpopts.EquateEmpty()); diff != "" {
					t.Errorf("%s (-direct +proxy):\n%s", name, diff)
				}
			}
		})
	}
}

package dockerproxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// solvePath matches the gRPC tunnel from buildx (`docker build` in newer clients) to BuildKit. Image names are in the
// gRPC calls instead of the URL.
var solvePath = lazyregexp.New(`^(/v[0-9.]+)?/grpc$`)

const (
	solveMethod  = "/moby.buildkit.v1.Control/Solve"
	statusMethod = "/moby.buildkit.v1.Control/Status"
	// solveDelay is how long a Status call waits for the Solve call that its client sends concurrently.
	solveDelay = 5 * time.Second
	// bridgeService has the calls with which a client drives a build that it has begun without a frontend.
	bridgeService = "/moby.buildkit.v1.frontend.LLBBridge/"
	buildHeader   = "Buildkit-Controlapi-Buildid"
	// maxSolve is BuildKit's limit for a message.
	maxSolve = 16<<20 + 5
	// codeAborted is a gRPC status that no client retries.
	codeAborted = "10"
)

// grpcRelay passes on the calls in one tunnel to BuildKit separately, so that one can wait or fail without the others.
type grpcRelay struct {
	p      *Proxy
	engine *http.ClientConn

	mu     sync.Mutex
	builds map[string]*buildCall
	calls  sync.WaitGroup
	closed bool
}

// buildCall is a build in progress.
type buildCall struct {
	x exchange
	// seen is closed when its Solve call has arrived, and sent when that waits no longer.
	seen, sent chan struct{}
	plan       *buildPlan // set before seen is closed
	// reported is closed when its Status call has ended.
	reported  chan struct{}
	reporting atomic.Bool

	claimed sync.Once
	err     error
}

// relayCalls returns when the client or the engine has closed its connection, and all calls have ended.
func (p *Proxy) relayCalls(ctx context.Context, client, engine net.Conn) error {
	var protocols http.Protocols
	protocols.SetUnencryptedHTTP2(true)
	transport := &http.Transport{
		Protocols: &protocols, DisableCompression: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) { return engine, nil },
	}
	conn, err := transport.NewClientConn(ctx, "http", "docker:80")
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetStateHook(func(conn *http.ClientConn) {
		if conn.Err() != nil {
			_ = client.Close() // the client then connects again
		}
	})
	relay := &grpcRelay{p: p, engine: conn, builds: map[string]*buildCall{}}
	defer relay.close()
	server := &http.Server{Protocols: &protocols, Handler: relay, ErrorLog: slog.NewLogLogger(p.cfg.Log.Handler(), slog.LevelDebug)}
	return ignoreClosed(server.Serve(newConnListener(client)))
}

func (g *grpcRelay) close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.calls.Wait()
}

func (g *grpcRelay) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.closed {
		g.calls.Add(1)
	}
	return !g.closed
}

// ServeHTTP implements http.Handler.
func (g *grpcRelay) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !g.enter() {
		return
	}
	defer g.calls.Done()
	var err error
	switch r.URL.Path {
	case solveMethod:
		err = g.solve(w, r)
	case statusMethod:
		err = g.status(w, r)
	default:
		err = g.call(w, r)
	}
	if err != nil {
		w.Header().Set("Content-Type", "application/grpc")
		w.Header().Set("Grpc-Status", codeAborted)
		w.Header().Set("Grpc-Message", url.PathEscape(err.Error()))
	}
}

// call relays any other call. A build waits for its names at the first call that can read an image, because
// clients and BuildKit limit the time of those before it.
func (g *grpcRelay) call(w http.ResponseWriter, r *http.Request) error {
	method, isBridge := strings.CutPrefix(r.URL.Path, bridgeService)
	g.mu.Lock()
	build := g.builds[r.Header.Get(buildHeader)]
	hasBegun := build != nil && build.plan != nil
	g.mu.Unlock()
	if !hasBegun || !isBridge || method == "Ping" || method == "Return" {
		return g.forward(w, r, r.Body, io.Discard)
	}
	err := g.claim(r.Context(), build)
	if err != nil {
		return err
	}
	if method != "Solve" || len(build.plan.pins) == 0 {
		return g.forward(w, r, r.Body, io.Discard)
	}
	call, err := io.ReadAll(io.LimitReader(r.Body, maxSolve))
	if err != nil {
		return err
	}
	call = withPins(call, fieldBridgeFrontend, fieldBridgeOptions, build.plan.pins)
	return g.forward(w, r, io.NopCloser(bytes.NewReader(call)), io.Discard)
}

// status follows its Solve call, because BuildKit waits only seconds for a build that it does not know.
func (g *grpcRelay) status(w http.ResponseWriter, r *http.Request) error {
	call, err := io.ReadAll(io.LimitReader(r.Body, maxSolve))
	if err != nil {
		return err
	}
	build := g.buildOf(textField(messageOf(call), fieldRef))
	if !build.reporting.Swap(true) {
		defer close(build.reported)
	}
	log := io.Discard
	select {
	case <-build.seen:
		select {
		case <-build.sent:
		case <-r.Context().Done():
		}
		log = &messageSplitter{each: build.plan.bases.read}
	case <-time.After(solveDelay):
	case <-r.Context().Done():
	}
	return g.forward(w, r, io.NopCloser(bytes.NewReader(call)), log)
}

// buildOf returns a build that lasts as long as the tunnel.
func (g *grpcRelay) buildOf(ref string) *buildCall {
	g.mu.Lock()
	defer g.mu.Unlock()
	build := g.builds[ref]
	if build == nil {
		build = &buildCall{seen: make(chan struct{}), sent: make(chan struct{}), reported: make(chan struct{})}
	}
	if ref != "" && len(ref) <= maxImageName && len(g.builds) < maxImages {
		g.builds[ref] = build
	}
	return build
}

// forward also writes the response to log.
func (g *grpcRelay) forward(w http.ResponseWriter, r *http.Request, body io.ReadCloser, log io.Writer) error {
	res, err := g.send(r, body)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	copyResponse(w, res, io.TeeReader(res.Body, log))
	return nil
}

func (g *grpcRelay) claim(ctx context.Context, build *buildCall) error {
	build.claimed.Do(func() { build.err = build.plan.claim(ctx, &build.x) })
	return build.err
}

func (g *grpcRelay) solve(w http.ResponseWriter, r *http.Request) error {
	ctx := r.Context()
	call, err := io.ReadAll(io.LimitReader(r.Body, maxSolve))
	if err != nil {
		return err
	}
	build, err := g.begin(call)
	if err != nil {
		return err
	}
	defer build.x.end()
	build.x.progress = &progress{failed: true}
	err = g.p.track(ctx, &build.x, imageCall{op: opBuild, targets: solveNames(call)})
	if err == nil && runsByItself(call) {
		err = g.claim(ctx, build)
	}
	close(build.sent)
	if err != nil {
		return err
	}
	res, err := g.send(r, io.NopCloser(bytes.NewReader(withPlan(call, build.plan))))
	if err != nil {
		return err
	}
	defer res.Body.Close()
	response, err := io.ReadAll(io.LimitReader(res.Body, maxSolve))
	if err == nil && res.Trailer.Get("Grpc-Status") == "0" {
		build.x.progress = &progress{results: solvedIDs(response)}
		err = g.finish(ctx, build)
	}
	if err != nil {
		return err
	}
	copyResponse(w, res, bytes.NewReader(response))
	return nil
}

func (g *grpcRelay) begin(call []byte) (*buildCall, error) {
	plan, err := g.p.names.planBuild(solveOptions(call))
	if err != nil {
		return nil, err
	}
	build := g.buildOf(textField(messageOf(call), fieldRef))
	g.mu.Lock()
	defer g.mu.Unlock()
	if build.plan != nil {
		return nil, errors.New("slipway: the client has used the build's reference before")
	}
	if len(g.builds) >= maxImages {
		return nil, fmt.Errorf("slipway: a connection to BuildKit can begin at most %d builds", maxImages)
	}
	build.plan = plan
	close(build.seen)
	return build, nil
}

func (g *grpcRelay) finish(ctx context.Context, build *buildCall) error {
	build.claimed.Do(func() {}) // orders the access to the plan
	if len(build.plan.pins) > 0 && build.reporting.Load() {
		select {
		case <-build.reported:
		case <-time.After(solveDelay):
		}
	}
	return build.plan.finish(ctx, build.x.progress.results)
}

func (g *grpcRelay) send(r *http.Request, body io.ReadCloser) (*http.Response, error) {
	out := r.Clone(r.Context())
	out.RequestURI = ""
	out.URL.Scheme = "http"
	out.URL.Host = "docker"
	out.Body = body
	out.ContentLength = -1 // a Solve call may have grown
	out.Header.Del("Content-Length")
	return g.engine.RoundTrip(out)
}

// copyResponse sends a response with its trailers. One that has its status in the header must remain a single frame.
func copyResponse(w http.ResponseWriter, res *http.Response, body io.Reader) {
	maps.Copy(w.Header(), res.Header)
	w.Header().Del("Trailer")
	w.WriteHeader(res.StatusCode)
	if res.Header.Get("Grpc-Status") != "" {
		return
	}
	err := http.NewResponseController(w).Flush()
	if err == nil {
		_, err = io.Copy(flusher{w}, body)
	}
	if err != nil {
		panic(http.ErrAbortHandler) // resets the stream
	}
	for name, list := range res.Trailer {
		w.Header()[http.TrailerPrefix+name] = list
	}
}

// bufferedConn is a connection whose first bytes have been read into a buffer.
type bufferedConn struct {
	net.Conn
	from io.Reader
}

// Read implements io.Reader.
func (c bufferedConn) Read(b []byte) (int, error) { return c.from.Read(b) }

// connListener yields one connection, and is closed when that is.
type connListener struct {
	net.Conn
	accepted bool
	closed   chan struct{}
	once     sync.Once
}

func newConnListener(c net.Conn) *connListener {
	return &connListener{Conn: c, closed: make(chan struct{})}
}

// Accept implements net.Listener.
func (l *connListener) Accept() (net.Conn, error) {
	if !l.accepted {
		l.accepted = true
		return l, nil
	}
	<-l.closed
	return nil, net.ErrClosed
}

// Addr implements net.Listener.
func (l *connListener) Addr() net.Addr { return l.LocalAddr() }

// Close closes both the listener and its connection.
func (l *connListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	err := l.Conn.Close()
	if errors.Is(err, net.ErrClosed) {
		return nil
	}
	return err
}

package dockerproxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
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
	pruneMethod  = "/moby.buildkit.v1.Control/Prune"
	// solveDelay is how long a Status call waits for the Solve call that its client sends concurrently.
	solveDelay = 5 * time.Second
	// bridgeService has the calls with which a client drives a build that it has begun without a frontend.
	bridgeService = "/moby.buildkit.v1.frontend.LLBBridge/"
	buildHeader   = "Buildkit-Controlapi-Buildid"
	// maxSolve is BuildKit's limit for a message.
	maxSolve = 16<<20 + 5
)

// grpcRelay passes on the calls in one tunnel to BuildKit separately, so that one can wait or fail without the others.
type grpcRelay struct {
	p      *Proxy
	engine *http.ClientConn

	mu     sync.Mutex
	builds map[string]*buildCall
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

// relayBuilds relays the calls of a client to BuildKit.
func (p *Proxy) relayBuilds(ctx context.Context, client, engine net.Conn) error {
	return p.relayCalls(ctx, client, engine, func(conn *http.ClientConn) callHandler {
		return (&grpcRelay{p: p, engine: conn, builds: map[string]*buildCall{}}).serve
	})
}

func (g *grpcRelay) serve(w http.ResponseWriter, r *http.Request) error {
	switch r.URL.Path {
	case solveMethod:
		return g.solve(w, r)
	case statusMethod:
		return g.status(w, r)
	case pruneMethod:
		return g.prune(w, r)
	default:
		return g.call(w, r)
	}
}

// prune reports that it has deleted nothing if a try asks, because the build cache is the developer's.
func (g *grpcRelay) prune(w http.ResponseWriter, r *http.Request) error {
	if !g.p.cfg.Try {
		return g.call(w, r)
	}
	w.Header().Set("Content-Type", "application/grpc")
	w.Header().Set("Grpc-Status", "0")
	return nil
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
	res, err := sendCall(g.engine, r, body)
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
	res, err := sendCall(g.engine, r, io.NopCloser(bytes.NewReader(withPlan(call, build.plan))))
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

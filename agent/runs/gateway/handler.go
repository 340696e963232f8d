package gateway

import (
	"context"
	"encoding/json"
	"net/http"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/shared/ci"
)

// maxRequestBytes limits a request body. An Attempt needs a few hundred bytes.
const maxRequestBytes = 1 << 20

// callError is an error on the wire.
type callError struct {
	Kind  ci.Kind `json:"kind"`
	Error string  `json:"error"`
}

// handler serves Control over HTTP and tracks how long it has been idle.
type handler struct {
	server *Server
	mux    *http.ServeMux

	mu    sync.Mutex
	calls int // in flight
	last  time.Time
}

func newHandler(s *Server) *handler {
	h := &handler{server: s, mux: http.NewServeMux(), last: time.Now()}
	route(h.mux, "hello", func(ctx context.Context, _ struct{}) (Hello, error) { return s.Hello(ctx) })
	route(h.mux, "configure", s.Configure)
	route(h.mux, "open", s.Open)
	route(h.mux, "close", func(ctx context.Context, id ci.AttemptID) (struct{}, error) { return struct{}{}, s.Close(ctx, id) })
	route(h.mux, "keep", func(ctx context.Context, ids []ci.AttemptID) (struct{}, error) { return struct{}{}, s.Keep(ctx, ids) })
	route(h.mux, "reports", s.Puts)
	route(h.mux, "images", func(ctx context.Context, _ struct{}) (map[ci.AttemptID]dockerproxy.Images, error) {
		return s.Images(ctx)
	})
	route(h.mux, "named-images", func(ctx context.Context, _ struct{}) ([]dockerproxy.Images, error) { return s.namedImages(ctx) })
	route(h.mux, "engine-lost", s.EngineLost)
	route(h.mux, "finish-tool-caches", s.finishToolCaches)
	route(h.mux, "hints", s.Hints)
	route(h.mux, "stop", func(ctx context.Context, _ struct{}) (struct{}, error) { return struct{}{}, s.Stop(ctx) })
	h.mux.HandleFunc("POST /v1/borrow", h.borrow)
	h.mux.HandleFunc("POST /v1/lend", h.lend)
	return h
}

// route registers call as the handler of POST /v1/NAME.
func route[In, Out any](mux *http.ServeMux, name string, call func(ctx context.Context, in In) (Out, error)) {
	mux.HandleFunc("POST /v1/"+name, func(w http.ResponseWriter, r *http.Request) {
		var in In
		if err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxRequestBytes)).Decode(&in); err != nil {
			reply(w, http.StatusBadRequest, callError{ci.Invalid, "cannot read the request: " + err.Error()})
			return
		}
		out, err := call(r.Context(), in)
		if err != nil {
			reply(w, http.StatusInternalServerError, callError{ci.KindOf(err), err.Error()})
			return
		}
		reply(w, http.StatusOK, out)
	})
}

func reply(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(v) // fails only if the client has disconnected
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h.count(1)
	defer h.count(-1)
	h.mux.ServeHTTP(w, r)
}

func (h *handler) count(n int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.calls += n
	h.last = time.Now()
}

// idleTime returns the time since the last call ended, or 0 during a call.
func (h *handler) idleTime() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.calls > 0 {
		return 0
	}
	return time.Since(h.last)
}

package coordinator

import (
	"context"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/slipway-ci/slipway/coordinator/metrics"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/lifecycle"
)

// serveDebug serves metrics and Go's profiler at an address of their own: they name
// all tenants, and ask nobody who they are.
func (c *coordinator) serveDebug(ctx context.Context) error {
	ln, err := (&net.ListenConfig{}).Listen(ctx, "tcp", c.cfg.DebugListen)
	if err != nil {
		return ci.FieldErrorf(ci.Unavailable, "debug_listen", "cannot listen on %s for metrics and the profiler: %w", c.cfg.DebugListen, err)
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", c.metricSet.Handler())
	mux.HandleFunc("/debug/pprof/", pprof.Index)
	mux.HandleFunc("/debug/pprof/profile", pprof.Profile)
	mux.HandleFunc("/debug/pprof/trace", pprof.Trace)
	srv := &http.Server{Handler: mux, ReadHeaderTimeout: 10 * time.Second}
	var g lifecycle.Group
	g.Add("count", c.metrics.Run)
	g.Add("serve", func(ctx context.Context) error { return lifecycle.Serve(ctx, srv, ln, 0) })
	return g.Run(ctx)
}

func (c *coordinator) raftNow() metrics.Raft {
	_, led := c.node.Leader()
	r := metrics.Raft{Leads: c.node.IsLeader(), HasLeader: led, Voters: c.node.Voters(), Astray: c.node.Astray()}
	if heard := c.node.HeardLeader(); !heard.IsZero() {
		r.Silence = time.Since(heard)
	}
	return r
}

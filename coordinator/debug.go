package coordinator

import (
	"context"
	"net"
	"net/http"
	"net/http/pprof"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/metrics"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// serveDebug serves metrics and Go's profiler. They have a separate address because they are unauthenticated
// and reveal the names of all tenants.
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

func (c *coordinator) raftMetrics() metrics.Raft {
	_, hasLeader := c.node.Leader()
	r := metrics.Raft{Leads: c.node.IsLeader(), HasLeader: hasLeader, Voters: c.node.Voters(), Astray: c.node.Astray()}
	r.Unreachable = c.node.Unreachable()
	r.Latency = c.node.Latency()
	r.Dropped = len(c.node.Dropped())
	if lastContact := c.node.HeardLeader(); !lastContact.IsZero() {
		r.Silence = time.Since(lastContact)
	}
	return r
}

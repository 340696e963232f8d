package proxy

import (
	"context"
	"errors"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/slipway-ci/slipway/agent/hosting/metricstore"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
)

// metricsDir is the metricstore in the proxy's directory.
const metricsDir = "metrics"

// MetricsDir returns the directory in which the proxy stores metrics and access logs.
func (c *Client) MetricsDir() string { return filepath.Join(c.dir, metricsDir) }

// meter counts an instance's requests since they were last stored. It takes no lock and allocates nothing.
type meter struct {
	requests     [telemetry.Outcomes]atomic.Uint64
	dropped      atomic.Uint64
	latency      [telemetry.Buckets]atomic.Uint64
	latencyNanos atomic.Int64
}

func (m *meter) answered(outcome telemetry.Outcome, latency time.Duration) {
	m.requests[outcome].Add(1)
	m.latency[telemetry.Bucket(latency)].Add(1)
	m.latencyNanos.Add(int64(latency))
}

// take returns the counts and resets them.
func (m *meter) take() (v telemetry.Values) {
	for i := range m.requests {
		v.Requests[i] = m.requests[i].Swap(0)
	}
	for i := range m.latency {
		v.Latency[i] = m.latency[i].Swap(0)
	}
	v.Dropped, v.LatencySeconds = m.dropped.Swap(0), time.Duration(m.latencyNanos.Swap(0)).Seconds()
	return v
}

// meters stores what the proxy has counted. The proxy of the instance that answers a request counts
// it, and the proxy that received it from the client counts it only if no instance answered. So a
// request counts once, however often it was sent.
type meters struct {
	store     metricstore.Store
	access    accessLog
	errorsLog rate.Sometimes
	flushing  sync.Mutex // so that a flush that returns has stored everything that was counted before it

	mu sync.Mutex
	// instances also has those that have left the table, until their requests have ended.
	instances  map[*instance]struct{}
	unanswered telemetry.Sums
}

func newMeters(dir string) *meters {
	return &meters{
		store: metricstore.Store(filepath.Join(dir, metricsDir)), errorsLog: rate.Sometimes{Interval: time.Minute},
		instances: map[*instance]struct{}{}, unanswered: telemetry.Sums{},
	}
}

// track adds the instances of a table.
func (m *meters) track(rs *routes) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, in := range rs.instances {
		m.instances[in] = struct{}{}
	}
}

// countUnanswered counts a request or connection that no instance has answered.
func (m *meters) countUnanswered(r *route, outcome telemetry.Outcome) {
	var v telemetry.Values
	v.Requests[outcome] = 1
	m.mu.Lock()
	defer m.mu.Unlock()
	m.unanswered.Add(0, telemetry.Series{Key: r.Key, Tenant: r.Tenant}, &v)
}

// take returns everything that was counted since the last call.
func (m *meters) take(table *atomic.Pointer[routes]) []telemetry.Sample {
	m.mu.Lock()
	defer m.mu.Unlock()
	samples, rs := m.unanswered.Samples(), table.Load()
	clear(m.unanswered)
	for in := range m.instances {
		series, open := in.describe()
		// The table of an older agent does not name the tenant.
		if v := in.meter.take(); v != (telemetry.Values{}) && series.Tenant != "" {
			samples = append(samples, telemetry.Sample{Series: series, Values: v})
		}
		if rs.instances[in.id] != in && open == 0 {
			delete(m.instances, in)
		}
	}
	return samples
}

// storeMetrics writes the access log each second, and the counts at the end of each interval.
func (s *server) storeMetrics(ctx context.Context) {
	for interval := time.Now().Truncate(telemetry.Interval); ; {
		if !retry.Pause(ctx, time.Until(time.Now().Truncate(time.Second).Add(time.Second))) {
			return // close writes the rest
		}
		if now := time.Now().Truncate(telemetry.Interval); !now.Equal(interval) {
			interval = now
			s.flushMetrics(now.Add(-telemetry.Interval))
		} else {
			s.meters.flushing.Lock()
			s.reportStoreError(s.meters.access.flush(s.meters.store))
			s.meters.flushing.Unlock()
		}
	}
}

// flushMetrics stores the counts under the interval that contains at.
func (s *server) flushMetrics(at time.Time) {
	m := s.meters
	m.flushing.Lock()
	defer m.flushing.Unlock()
	s.reportStoreError(errors.Join(m.store.Append(at, m.take(&s.routes)), m.access.flush(m.store)))
}

func (s *server) reportStoreError(err error) {
	if err != nil {
		s.meters.errorsLog.Do(func() { s.log.Warn("cannot store the metrics or access logs of services", "error", err) })
	}
}

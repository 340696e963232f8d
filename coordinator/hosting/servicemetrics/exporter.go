package servicemetrics

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	exportEvery = 15 * time.Second
	// maxCatchUp bounds what is added after a host was unreachable. More would look like a burst of traffic.
	maxCatchUp = time.Minute
	// A series disappears after seriesLife without a sample. A tenant has at most maxTenantSeries.
	seriesLife      = 10 * time.Minute
	maxTenantSeries = 1000
)

func newDesc(name, help string, more ...string) metric.Desc {
	return metric.NewDesc(name, help, append([]string{"tenant", "environment", "service", "process", "release"}, more...)...)
}

var (
	requestsDesc = newDesc("slipway_service_requests_total", "Requests and TCP connections to a service, by outcome.", "outcome")
	latencyDesc  = newDesc("slipway_service_request_duration_seconds", "Time until an instance sent its response headers.")
	cpuDesc      = newDesc("slipway_service_cpu_seconds_total", "CPU time of a service's instances.")
	memoryDesc   = newDesc("slipway_service_memory_bytes", "Memory of a service's instances, without inactive file cache.")
	restartsDesc = newDesc("slipway_service_restarts_total", "Restarts of a service's containers.")
	missingDesc  = metric.NewDesc("slipway_service_metrics_missing_hosts", "Hosts whose service metrics could not be read.")
	omittedDesc  = metric.NewDesc("slipway_service_metrics_omitted_series", "Series that exceed their tenant's limit.")
)

// Exporter adds up the hosts' samples for Prometheus. Only the leader exports them, from zero in each term.
type Exporter struct {
	source Source
	agents orders.Sender

	mu               sync.Mutex
	series           map[telemetry.Series]*exported // without deployment and instance; nil unless this node leads
	missing, omitted int
}

type exported struct {
	totals telemetry.Values
	memory float64
	seen   time.Time
}

// NewExporter adds the metrics of services to a set.
func NewExporter(set *metric.Set, source Source, agents orders.Sender) *Exporter {
	e := &Exporter{source: source, agents: agents}
	set.Collect(e.collect)
	return e
}

// Run polls the hosts until ctx ends. It runs on the leader only.
func (e *Exporter) Run(ctx context.Context) error {
	defer func() {
		e.mu.Lock()
		defer e.mu.Unlock()
		e.series = nil
	}()
	cursors := map[ci.AgentID]int64{}
	return lifecycle.Every(ctx, exportEvery, func() { cursors = e.poll(ctx, cursors) })
}

func (e *Exporter) poll(ctx context.Context, cursors map[ci.AgentID]int64) map[ci.AgentID]int64 {
	v := e.source.View()
	replies, next := Since(ctx, e.agents, v, cursors)
	e.add(v, replies, time.Now())
	return next
}

// Since reads what each host has stored since its cursor, which is a time by the host's clock, and returns the next cursors.
func Since(ctx context.Context, agents orders.Sender, v *state.View, cursors map[ci.AgentID]int64) ([]Reply, map[ci.AgentID]int64) {
	var hosts []ci.AgentID
	for _, h := range v.Hosts() {
		hosts = append(hosts, h.Agent)
	}
	replies := Ask(ctx, agents, v, hosts, func(id ci.AgentID) telemetry.Query {
		if cursors[id] == 0 {
			return telemetry.Query{Last: exportEvery, Instances: true}
		}
		return telemetry.Query{From: cursors[id], Last: maxCatchUp, Instances: true}
	})
	next := map[ci.AgentID]int64{}
	for _, reply := range replies {
		next[reply.Agent] = cmp.Or(reply.Answer.To, cursors[reply.Agent])
	}
	return replies, next
}

func (e *Exporter) add(v *state.View, replies []Reply, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.series == nil {
		e.series = map[telemetry.Series]*exported{}
	}
	counts := map[ci.TenantID]int{}
	for series, x := range e.series {
		if x.memory = 0; now.Sub(x.seen) > seriesLife {
			delete(e.series, series)
		} else {
			counts[series.Tenant]++
		}
	}
	omitted := map[telemetry.Series]bool{}
	find := func(series telemetry.Series) *exported {
		if e.series[series] == nil && counts[series.Tenant] >= maxTenantSeries {
			omitted[series] = true
			return &exported{}
		} else if e.series[series] == nil {
			e.series[series] = &exported{}
			counts[series.Tenant]++
		}
		e.series[series].seen = now
		return e.series[series]
	}
	e.missing = 0
	for _, reply := range replies {
		if reply.Missing != "" {
			e.missing++
		}
		for _, sample := range reply.Answer.Totals {
			// Sandboxes are left out: each pull request would add series.
			if s := v.Service(sample.Key); s == nil || s.Tenant != sample.Tenant || s.Key.Sandbox != "" {
				continue
			}
			x := find(telemetry.Series{Key: sample.Key, Tenant: sample.Tenant, Process: sample.Process, Release: sample.Release})
			if x.totals.Add(&sample.Values); sample.Seconds > 0 {
				x.memory += sample.ByteSeconds / sample.Seconds
			}
			// Prometheus sees no increase in a counter that appears with the first outage.
			find(telemetry.Series{Key: sample.Key, Tenant: sample.Tenant})
		}
	}
	e.omitted = len(omitted)
}

func (e *Exporter) collect(out metric.Scrape) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.series == nil {
		return
	}
	out.Gauge(missingDesc, float64(e.missing))
	out.Gauge(omittedDesc, float64(e.omitted))
	for series, x := range e.series {
		labels := []string{
			string(series.Tenant), series.Key.Environment, series.Key.Service, cmp.Or(series.Process, service.MainProcess), series.Release,
		}
		if series.Process == "" {
			for outcome, n := range x.totals.Requests {
				out.Counter(requestsDesc, float64(n), append(labels, telemetry.Outcome(outcome).String())...)
			}
		}
		if series.Release == "" {
			continue
		}
		out.Counter(cpuDesc, x.totals.CPUSeconds, labels...)
		out.Gauge(memoryDesc, x.memory, labels...)
		out.Counter(restartsDesc, float64(x.totals.Restarts), labels...)
		buckets, count := map[float64]uint64{}, uint64(0)
		for i, n := range x.totals.Latency {
			if count += n; i < len(telemetry.Bounds) {
				buckets[telemetry.Bounds[i].Seconds()] = count
			}
		}
		if count > 0 {
			out.Histogram(latencyDesc, count, x.totals.LatencySeconds, buckets, labels...)
		}
	}
}

package reconcile

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/base/metric"
)

// The values of the result label.
const (
	outcomeOK        = "ok"
	outcomeConflict  = "conflict"
	outcomeTemporary = "temporary"
	outcomeError     = "error"
	outcomePanic     = "panic"
)

var queueDepth = metric.NewGauge("slipway_reconcile_queue_depth", "Keys of a leader loop that wait for a worker or a retry.", "loop")

// Monitor holds the metrics and the default logger of a coordinator's loops. It outlives terms.
type Monitor struct {
	log     *slog.Logger
	metrics *metrics
}

type metrics struct {
	total, panics metric.Counter
	duration      metric.Histogram
	depths        sync.Map // func() int by the name of each running loop
}

// NewMonitor adds the metrics of the loops to a set. They are labelled by loop, never by key.
func NewMonitor(set *metric.Set, log *slog.Logger) *Monitor {
	m := &metrics{
		total:    set.Counter("slipway_reconciles_total", "Reconciles of a leader loop, by result.", "loop", "result"),
		panics:   set.Counter("slipway_reconcile_panics_total", "Reconciles of a leader loop that panicked.", "loop"),
		duration: set.Seconds("slipway_reconcile_duration_seconds", "Duration of one reconcile of a leader loop.", "loop"),
	}
	set.Read(func(report metric.Report) {
		for loop, depth := range m.depths.Range {
			report(queueDepth, float64(depth.(func() int)()), loop.(string))
		}
	})
	return &Monitor{log: log, metrics: m}
}

// Bind returns a loop that reports to m, in the form that lifecycle.Group takes.
func (m *Monitor) Bind(loop func(context.Context, *Monitor) error) func(context.Context) error {
	return func(ctx context.Context) error { return loop(ctx, m) }
}

// track exports a loop's depth until untrack is called.
func (m *Monitor) track(loop string, depth func() int) (untrack func()) {
	m.metrics.panics.Begin(loop)
	for _, outcome := range []string{outcomeOK, outcomeConflict, outcomeTemporary, outcomeError, outcomePanic} {
		m.metrics.total.Begin(loop, outcome)
	}
	m.metrics.depths.Store(loop, depth)
	return func() { m.metrics.depths.Delete(loop) }
}

func (m *Monitor) observe(loop, outcome string, took time.Duration) {
	m.metrics.total.Add(loop, outcome)
	m.metrics.duration.Add(took.Seconds(), loop)
	if outcome == outcomePanic {
		m.metrics.panics.Add(loop)
	}
}

// Package metric is what an operator's Prometheus reads of a process. It alone knows
// the library.
package metric

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"
)

// Set is the metrics of one process. Two in a process do not know of each other.
type Set struct{ reg *prometheus.Registry }

// New returns a set that has the process itself: memory, processor time, open files,
// goroutines.
func New() *Set {
	s := &Set{reg: prometheus.NewRegistry()}
	s.reg.MustRegister(collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	return s
}

// Handler answers a scrape.
func (s *Set) Handler() http.Handler {
	return promhttp.HandlerFor(s.reg, promhttp.HandlerOpts{Registry: s.reg})
}

// Counter only grows, for each value of its labels.
type Counter struct{ v *prometheus.CounterVec }

// Counter adds a counter; its name ends in _total.
func (s *Set) Counter(name, help string, labels ...string) Counter {
	v := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	s.reg.MustRegister(v)
	return Counter{v}
}

// Add counts one more.
func (c Counter) Add(labels ...string) { c.v.WithLabelValues(labels...).Inc() }

// Begin shows the counter at 0. Prometheus sees no increase in one that appears with what
// it counts.
func (c Counter) Begin(labels ...string) { c.v.WithLabelValues(labels...) }

// Histogram counts values by their size.
type Histogram struct{ v *prometheus.HistogramVec }

// Seconds adds a histogram of times from ten milliseconds to three hours.
func (s *Set) Seconds(name, help string, labels ...string) Histogram {
	v := prometheus.NewHistogramVec(prometheus.HistogramOpts{Name: name, Help: help, Buckets: prometheus.ExponentialBuckets(0.01, 4, 11)}, labels)
	s.reg.MustRegister(v)
	return Histogram{v}
}

// Add counts a value.
func (h Histogram) Add(value float64, labels ...string) {
	h.v.WithLabelValues(labels...).Observe(value)
}

// Gauge names a value that is read when somebody asks.
type Gauge struct{ desc *prometheus.Desc }

// NewGauge names a gauge for Read.
func NewGauge(name, help string, labels ...string) Gauge {
	return Gauge{prometheus.NewDesc(name, help, labels, nil)}
}

// Report is given the gauges' values of one scrape, each combination of labels once.
type Report func(g Gauge, value float64, labels ...string)

// Read has read called at each scrape, from several goroutines at once.
func (s *Set) Read(read func(Report)) { s.reg.MustRegister(reader(read)) }

type reader func(Report)

// Describe names nothing: which gauges there are shows at a scrape.
func (reader) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (r reader) Collect(out chan<- prometheus.Metric) {
	r(func(g Gauge, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, value, labels...)
	})
}

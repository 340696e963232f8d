package metric

import "github.com/prometheus/client_golang/prometheus"

// Desc names a metric whose values are accumulated elsewhere and read at each scrape.
type Desc struct{ desc *prometheus.Desc }

// NewDesc names a metric for Collect.
func NewDesc(name, help string, labels ...string) Desc {
	return Desc{prometheus.NewDesc(name, help, labels, nil)}
}

// Scrape receives the values of one scrape, each combination of labels once.
type Scrape struct{ out chan<- prometheus.Metric }

// Counter reports the total of a counter.
func (s Scrape) Counter(d Desc, total float64, labels ...string) {
	s.out <- prometheus.MustNewConstMetric(d.desc, prometheus.CounterValue, total, labels...)
}

// Gauge reports the value of a gauge.
func (s Scrape) Gauge(d Desc, value float64, labels ...string) {
	s.out <- prometheus.MustNewConstMetric(d.desc, prometheus.GaugeValue, value, labels...)
}

// Histogram reports a histogram. buckets has the cumulative count for each upper bound.
func (s Scrape) Histogram(d Desc, count uint64, sum float64, buckets map[float64]uint64, labels ...string) {
	s.out <- prometheus.MustNewConstHistogram(d.desc, count, sum, buckets, labels...)
}

// Collect has collect called at each scrape, possibly concurrently.
func (s *Set) Collect(collect func(Scrape)) { s.reg.MustRegister(collector(collect)) }

type collector func(Scrape)

// Describe implements prometheus.Collector. The metrics are known only at a scrape.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c collector) Collect(out chan<- prometheus.Metric) { c(Scrape{out}) }

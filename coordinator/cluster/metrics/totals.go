package metrics

import (
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/metric"
)

// totals aggregates rows of the state into one value for each gauge and set of labels.
type totals map[series]float64

type series struct {
	gauge  metric.Gauge
	labels string
}

const labelSeparator = "\x00"

func (t totals) add(g metric.Gauge, value float64, labels ...string) {
	t[series{g, strings.Join(labels, labelSeparator)}] += value
}

// oldest keeps the greatest age.
func (t totals) oldest(g metric.Gauge, age time.Duration, labels ...string) {
	s := series{g, strings.Join(labels, labelSeparator)}
	t[s] = max(t[s], age.Seconds())
}

func (t totals) report(report metric.Report) {
	for s, value := range t {
		report(s.gauge, value, strings.Split(s.labels, labelSeparator)...)
	}
}

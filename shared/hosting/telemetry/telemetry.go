// Package telemetry defines the metrics of hosted services, as hosts store them and coordinators query them.
// Every figure is a sum or a maximum over a period, so samples merge across time, instances and hosts.
// Processes of different versions exchange these types as JSON, so fields may only be added. It is pure.
package telemetry

import (
	"cmp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// Interval is the length of a sample. Samples start at its multiples.
	Interval = 5 * time.Second
	// Samples keep their Interval and instance for Detail. Older ones are merged into CoarseInterval, and kept for Retention.
	Detail, CoarseInterval, Retention = time.Hour, 5 * time.Minute, 24 * time.Hour
	// writeDelay is how long after its end a sample is expected to be stored.
	writeDelay = 2 * time.Second
	// WarmUp is how long after it has become healthy an instance's CPU still counts as start-up.
	WarmUp = 30 * time.Second
)

// Settled returns the end of the last interval whose samples are stored.
func Settled(now time.Time) time.Time { return now.Add(-writeDelay).Truncate(Interval) }

// Series says what a sample describes. Requests that no instance answered have only Key and Tenant.
type Series struct {
	Key        service.Key        `json:",omitzero"`
	Tenant     ci.TenantID        `json:",omitempty"`
	Process    string             `json:",omitempty"`
	Deployment int                `json:",omitempty"`
	Release    string             `json:",omitempty"`
	Instance   service.InstanceID `json:",omitempty"`
}

// Outcome is how a request ended.
type Outcome int

// The outcomes, which index Values.Requests.
const (
	OK Outcome = iota
	ClientError
	Error
	Canceled // by the client, before a response
	Outcomes // their number
)

// String returns the outcome's name in Prometheus.
func (o Outcome) String() string { return [...]string{"ok", "client_error", "error", "canceled"}[o] }

// Bounds are the upper bounds of the latency histogram. Stored samples depend on them.
var Bounds = [...]time.Duration{
	time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 25 * time.Millisecond, 50 * time.Millisecond,
	100 * time.Millisecond, 250 * time.Millisecond, 500 * time.Millisecond, time.Second, 2500 * time.Millisecond, 5 * time.Second,
	10 * time.Second, 30 * time.Second, time.Minute,
}

// Buckets is the size of the histogram. The last bucket has no upper bound.
const Buckets = len(Bounds) + 1

// Bucket returns the index of a latency in the histogram.
func Bucket(latency time.Duration) int {
	i, _ := slices.BinarySearch(Bounds[:], latency)
	return i
}

// Values are the figures of a period.
type Values struct {
	Requests [Outcomes]uint64 `json:",omitzero"`
	// Dropped counts the attempts that an instance did not answer. The request is in Requests
	// once: under the instance that answered a retry, or else without an instance.
	Dropped        uint64          `json:",omitempty"`
	Latency        [Buckets]uint64 `json:",omitzero"`
	LatencySeconds float64         `json:",omitempty"`

	// Seconds is how long instances were measured, summed over the instances. Intervals is the
	// same in whole intervals, without the jitter of the readings.
	Intervals   int     `json:",omitempty"`
	Seconds     float64 `json:",omitempty"`
	CPUSeconds  float64 `json:",omitempty"`
	ByteSeconds float64 `json:",omitempty"` // of memory
	PeakMemory  int64   `json:",omitempty"`
	Restarts    int     `json:",omitempty"`
	// Starting says that an instance was not healthy, or within WarmUp, during a part of the period.
	Starting bool `json:",omitempty"`
}

// Add merges the values of another period, instance or host.
func (v *Values) Add(o *Values) {
	for i, n := range o.Requests {
		v.Requests[i] += n
	}
	for i, n := range o.Latency {
		v.Latency[i] += n
	}
	v.Dropped += o.Dropped
	v.LatencySeconds += o.LatencySeconds
	v.Intervals += o.Intervals
	v.Seconds += o.Seconds
	v.CPUSeconds += o.CPUSeconds
	v.ByteSeconds += o.ByteSeconds
	v.PeakMemory = max(v.PeakMemory, o.PeakMemory)
	v.Restarts += o.Restarts
	v.Starting = v.Starting || o.Starting
}

// Completed returns the number of requests that their client did not cancel.
func (v *Values) Completed() uint64 {
	return v.Requests[OK] + v.Requests[ClientError] + v.Requests[Error]
}

// Total returns the number of requests.
func (v *Values) Total() uint64 { return v.Completed() + v.Requests[Canceled] }

// Quantile estimates a latency by interpolating within its bucket. It reports false without any latency.
func (v *Values) Quantile(q float64) (time.Duration, bool) {
	var count uint64
	for _, n := range v.Latency {
		count += n
	}
	rank, lower := q*float64(count), time.Duration(0)
	for i, upper := range Bounds {
		n := float64(v.Latency[i])
		if n > 0 && rank <= n {
			return lower + time.Duration(float64(upper-lower)*rank/n), true
		}
		rank, lower = rank-n, upper
	}
	return lower, count > 0
}

// Sample is the values of a series in the period that starts at At.
type Sample struct {
	At int64 `json:",omitempty"` // Unix time in seconds
	Series
	Values
}

// Sums merges the samples that have the same time and series.
type Sums map[Point]*Values

// Point identifies a sum.
type Point struct {
	At int64
	Series
}

// Add merges values into the sum at a point.
func (s Sums) Add(at int64, series Series, v *Values) {
	p := Point{at, series}
	if s[p] == nil {
		s[p] = &Values{}
	}
	s[p].Add(v)
}

// Samples returns the sums, ordered by time, service, process and deployment.
func (s Sums) Samples() []Sample {
	all := make([]Sample, 0, len(s))
	for p, v := range s {
		all = append(all, Sample{At: p.At, Series: p.Series, Values: *v})
	}
	slices.SortFunc(all, func(a, b Sample) int {
		return cmp.Or(cmp.Compare(a.At, b.At), a.Key.Compare(b.Key), cmp.Compare(a.Process, b.Process),
			cmp.Compare(a.Deployment, b.Deployment), cmp.Compare(a.Instance, b.Instance))
	})
	return all
}

// Query selects samples of one host.
type Query struct {
	// Key and Tenant select a service. A zero Key selects all services of all tenants.
	Key    service.Key `json:",omitzero"`
	Tenant ci.TenantID `json:",omitempty"`
	// The period is From to To, in Unix seconds. With Last, it instead ends at Settled by the host's
	// own clock, and starts Last before that or at From, whichever is later.
	From, To int64         `json:",omitempty"`
	Last     time.Duration `json:",omitempty"`
	// Step, if set, asks for Points of that length, which start at From.
	Step time.Duration `json:",omitempty"`
	// Instances keeps the instances apart in Totals.
	Instances bool `json:",omitempty"`
}

// Answer is a host's answer to a Query.
type Answer struct {
	From, To int64
	Totals   []Sample `json:",omitempty"` // one for each series
	Points   []Sample `json:",omitempty"` // one for each step and process
}

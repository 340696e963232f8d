// Package decide turns the metrics of a service into a number of replicas, and into a verdict on a canary. It is pure.
package decide

import (
	"fmt"
	"math"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// tolerance is how far the load may differ from the target without a change.
	tolerance = 0.1
	maxWindow = 30 * time.Second
	// maxGap is the longest time between two measurements that still counts as continuous.
	maxGap = 30 * time.Second
	// One step at most doubles the replicas, or adds minStep.
	minStep = 4
)

// Window returns the period over which a rule averages the load.
func Window(rule service.Autoscale) time.Duration {
	return min(rule.DownAfter, maxWindow).Truncate(5 * time.Second)
}

// Load is what was measured in the last Window.
type Load struct {
	// Missing says which metrics are missing, or is empty.
	Missing string
	// CPU is the sum over the instances that have finished starting, in the percent of service.Autoscale.CPU.
	CPU float64
	// Starting says that CPU leaves out an instance. It then proves a high load, but not a low one.
	Starting bool
	Requests float64 // per second
}

// Calm is a period in which each measurement called for fewer replicas. Only the leader
// remembers it, so a new leader waits for a complete period of its own.
type Calm struct {
	Replicas    int // that ran; 0 if there is no such period
	Since, Last ci.ClusterTime
	Peak        Load
}

// Input is what Replicas decides by.
type Input struct {
	Rule     service.Autoscale
	Replicas int
	Now      ci.ClusterTime
	// ChangedAt is the time of the last change, or 0.
	ChangedAt ci.ClusterTime
	Load      Load
	Calm      Calm
	MayShrink bool
	// Fits reports whether the tenant's quota allows that many replicas.
	Fits func(replicas int) bool
}

// Decision is the next number of replicas.
type Decision struct {
	Replicas int
	Reason   string // of a change
	// Obstacle says what keeps the replicas from following the load. It has no figure that changes with each measurement.
	Obstacle string
	Calm     Calm // for the next call
}

// need returns how many replicas would meet both targets exactly, and the load that decides this.
func (in *Input) need(l Load) (need float64, cause string) {
	rule, n := in.Rule, float64(in.Replicas)
	if rule.CPU > 0 {
		need, cause = l.CPU/float64(rule.CPU), fmt.Sprintf("CPU was %.0f%% per instance, and the target is %d%%", l.CPU/n, rule.CPU)
	}
	if rule.Requests > 0 && (rule.CPU == 0 || l.Requests/float64(rule.Requests) > need) {
		need = l.Requests / float64(rule.Requests)
		cause = fmt.Sprintf("requests were %.1f per second and instance, and the target is %d", l.Requests/n, rule.Requests)
	}
	return need, cause
}

// Replicas adds replicas as soon as the load exceeds the target, and removes only those that
// were not needed at any time during Rule.DownAfter.
func Replicas(in Input) Decision {
	d := Decision{Replicas: in.Replicas}
	if in.Load.Missing != "" {
		d.Obstacle = "the replicas stay as they are, because " + in.Load.Missing
		return d
	}
	switch need, cause := in.need(in.Load); {
	case need > float64(in.Replicas)*(1+tolerance):
		return in.grow(need, cause)
	case !in.MayShrink || in.Load.Starting || in.enough(need) >= in.Replicas:
		return d
	}
	d.Calm = in.Calm
	if d.Calm.Replicas != in.Replicas || in.Now.Sub(d.Calm.Last) > maxGap {
		d.Calm = Calm{Replicas: in.Replicas, Since: in.Now}
	}
	peak := &d.Calm.Peak
	d.Calm.Last, peak.CPU, peak.Requests = in.Now, max(peak.CPU, in.Load.CPU), max(peak.Requests, in.Load.Requests)
	if in.Now.Sub(d.Calm.Since) < in.Rule.DownAfter {
		return d
	}
	need, cause := in.need(*peak)
	reason := fmt.Sprintf("at the peak of the last %s, %s", in.Rule.DownAfter, cause)
	return Decision{Replicas: min(in.enough(need), in.Replicas), Reason: reason}
}

// enough returns the fewest replicas that stay below the target by the tolerance.
func (in *Input) enough(need float64) int {
	return in.Rule.Clamp(int(math.Ceil(need / (1 - tolerance))))
}

func (in *Input) grow(need float64, cause string) Decision {
	wanted := int(math.Ceil(min(need, float64(max(2*in.Replicas, in.Replicas+minStep)))))
	d := Decision{Replicas: in.Rule.Clamp(wanted), Reason: cause}
	if in.Replicas == in.Rule.Max {
		d.Obstacle = fmt.Sprintf("the load needs more than the maximum of %d replicas; raise `autoscale.max`", in.Rule.Max)
	}
	for ; d.Replicas > in.Replicas && !in.Fits(d.Replicas); d.Replicas-- {
		d.Obstacle = fmt.Sprintf("the load needs more than the %d replicas that the tenant's quota allows; "+
			"an administrator can raise it with `slipway tenant quota`", d.Replicas-1)
	}
	// The window still has the load from before the last change.
	if in.ChangedAt != 0 && in.Now.Sub(in.ChangedAt) < Window(in.Rule) && d.Replicas > in.Replicas {
		return Decision{Replicas: in.Replicas}
	}
	return d
}

package service

import (
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Autoscale lets the load decide the number of replicas. The zero value is off.
type Autoscale struct {
	Min, Max int
	// CPU is the target use of an instance, in percent of its CPU limit, or of one CPU without a limit.
	CPU int `json:",omitempty"`
	// Requests is the target number of requests per second and instance.
	Requests int `json:",omitempty"`
	// DownAfter is how long the load must stay low before replicas are removed.
	DownAfter time.Duration
}

// On reports whether the service autoscales.
func (a Autoscale) On() bool { return a.Max > 0 }

// Clamp returns the allowed number of replicas that is closest to n.
func (a Autoscale) Clamp(n int) int { return min(max(n, a.Min), a.Max) }

// Scaling is the autoscaler's state for one process of a service.
type Scaling struct {
	Replicas int
	// From, To, Reason, At and ChangedAt describe the last change. They are zero before the first.
	From, To  int            `json:",omitempty"`
	Reason    string         `json:",omitempty"`
	At        ci.ClusterTime `json:",omitempty"`
	ChangedAt time.Time      `json:",omitzero"`
	// Obstacle says what keeps the autoscaler from following the load.
	Obstacle string `json:",omitempty"`
}

// ManuallyScaled reports whether `service scale` overrides the replicas of d, which may be that of a process.
func (s *Service) ManuallyScaled(d *Deployment) bool {
	if d.Process == "" {
		return s.Scale != nil
	}
	scale, ok := s.ProcessScale[d.Process]
	return ok && scale.Configured == d.Config.Replicas
}

// Rate is a share of requests, in hundredths of a percent.
type Rate int

// FullRate is 100%.
const FullRate Rate = 10000

// String returns the rate as a service file has it, such as 0.5%.
func (r Rate) String() string { return strconv.FormatFloat(float64(r)/100, 'f', -1, 64) + "%" }

// CanaryResult is the outcome of comparing a canary's error rate with Update.MaxErrorRate.
type CanaryResult string

// The results.
const (
	CanaryPassed CanaryResult = "passed"
	CanaryFailed CanaryResult = "failed"
	// CanaryUnknown: the canary had too little traffic, or its metrics are missing.
	CanaryUnknown CanaryResult = "unknown"
)

// CanaryVerdict is a result and the figures behind it. It is zero until the canary has been judged.
type CanaryVerdict struct {
	Result CanaryResult
	Reason string
}

// CanaryRejected reports whether the canary's verdict ends the deployment.
func (d *Deployment) CanaryRejected() bool {
	return d.Canary.Result == CanaryFailed || d.Canary.Result == CanaryUnknown && !d.Config.Update.ContinueIfUnknown
}

// AwaitsVerdict reports whether the rollout must not pass its canary phase yet.
func (d *Deployment) AwaitsVerdict() bool {
	return d.Config.Update.MaxErrorRate > 0 && d.Canary.Result == ""
}

package decide

import (
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	minCanaryRequests = 20
	// A canary fails before the end of its wait only with earlyErrors errors and earlyFactor times
	// the limit. Each further check of a small sample would otherwise risk a false alarm.
	earlyErrors, earlyFactor = 10, 2
	// After its wait, a canary's last requests have requestsGrace to be stored, and its hosts have hostsGrace to answer.
	requestsGrace, hostsGrace = 2 * telemetry.Interval, 30 * time.Second
)

// Canary is what is known about the canaries of a deployment.
type Canary struct {
	Limit  service.Rate
	Values telemetry.Values
	// Missing says which metrics are missing, or is empty.
	Missing string
	// Overdue is the time since all canaries completed their wait. It is negative before that.
	Overdue time.Duration
}

// MinRequests returns how many requests a canary needs to pass: so many that a single error is within the limit.
func MinRequests(limit service.Rate) uint64 {
	return uint64(max((service.FullRate+limit-1)/limit, minCanaryRequests))
}

// Verdict judges a canary. It is zero while it is too early to say.
//
// An attempt that a canary dropped is an error, even if an old instance answered the retry:
// after the rollout, no old instance is left to do that.
func Verdict(c Canary) service.CanaryVerdict {
	errors, requests := c.Values.Requests[telemetry.Error]+c.Values.Dropped, c.Values.Completed()+c.Values.Dropped
	needed := MinRequests(c.Limit)
	// A small sample fails if it would also fail with nothing but successes for the rest.
	exceeds := func(factor uint64) bool {
		return errors*uint64(service.FullRate) > factor*uint64(c.Limit)*max(requests, needed)
	}
	figures := fmt.Sprintf("%d of %d requests failed (%.2f%%), and the limit is %s",
		errors, requests, 100*float64(errors)/float64(max(requests, 1)), c.Limit)
	switch {
	case errors >= earlyErrors && exceeds(earlyFactor), c.Overdue >= 0 && exceeds(1) && (c.Missing == "" || c.Overdue >= hostsGrace):
		return service.CanaryVerdict{Result: service.CanaryFailed, Reason: figures}
	case c.Missing != "" && c.Overdue >= hostsGrace:
		return service.CanaryVerdict{Result: service.CanaryUnknown, Reason: c.Missing}
	case c.Missing != "" || c.Overdue < 0:
	case requests >= needed:
		return service.CanaryVerdict{Result: service.CanaryPassed, Reason: figures}
	case c.Overdue >= requestsGrace:
		reason := fmt.Sprintf("the canary completed %d requests, and a limit of %s needs at least %d", requests, c.Limit, needed)
		return service.CanaryVerdict{Result: service.CanaryUnknown, Reason: reason}
	}
	return service.CanaryVerdict{}
}

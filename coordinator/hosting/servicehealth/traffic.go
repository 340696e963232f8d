package servicehealth

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// The requests of window decide. A service with fewer than minSample in that time is judged by its last minSample.
	window    = 2 * time.Minute
	minSample = 10
	// A service fails from failingRate, and works again below workingRate. Either change needs minEvidence such requests.
	failingRate, workingRate = 0.01, 0.005
	minEvidence              = 5
	// sampleLag is how long after a request its sample may arrive.
	sampleLag = 2*telemetry.Interval + pollEvery
	// updateEvery limits how often a new percentage is stored while a service keeps failing.
	updateEvery = 30 * time.Second
)

// traffic has the recent requests of one service. It is pure. A new leader starts without any, which keeps the stored verdict.
type traffic struct {
	deployment int
	// since is when the counting began, and updated when a percentage was last stored.
	since, updated ci.ClusterTime
	counts         []count // oldest first, without empty ones
}

type count struct {
	at                ci.ClusterTime
	completed, errors uint64
}

// restart forgets the requests so far, which say nothing about another deployment or about the time after an outage.
func (t *traffic) restart(now ci.ClusterTime, deployment int) {
	*t = traffic{deployment: deployment, since: now}
}

// add counts the samples that have arrived since the last call.
func (t *traffic) add(now ci.ClusterTime, samples []telemetry.Sample) {
	sum := count{at: now}
	for i := range samples {
		sample := &samples[i]
		// A request that no instance answered has no deployment, so only its time says whether it belongs here.
		unanswered := sample.Deployment == 0 && now.Sub(t.since) > sampleLag
		if unanswered || sample.Deployment == t.deployment {
			sum.completed += sample.Completed()
			sum.errors += sample.Requests[telemetry.Error]
		}
	}
	if sum.completed > 0 {
		t.counts = append(t.counts, sum)
	}
	for len(t.counts) > 0 && now.Sub(t.counts[0].at) >= window && total(t.counts[1:]).completed >= minSample {
		t.counts = slices.Delete(t.counts, 0, 1)
	}
}

func total(counts []count) (sum count) {
	for _, c := range counts {
		sum.completed += c.completed
		sum.errors += c.errors
	}
	return sum
}

// finding is a verdict to store. A percent of 0 ends a failure, for the reason in why.
type finding struct {
	percent int
	why     string
}

// judge returns the finding that replaces the stored one, which may be nil. It reports false if that one stands.
// A lack of requests ends no failure, because clients may have given up. If the stored finding is about another release,
// the present one needs as much evidence to fail as without it.
func (t *traffic) judge(now ci.ClusterTime, stored *service.FailingRequests, otherRelease bool) (finding, bool) {
	sum := total(t.counts)
	rate := float64(sum.errors) / float64(max(sum.completed, 1))
	failing := finding{percent: max(1, int(math.Round(100*rate)))}
	fails := sum.errors >= minEvidence && rate >= failingRate
	switch {
	case stored == nil || (otherRelease && fails):
		return failing, fails
	case sum.completed >= minEvidence && rate < workingRate:
		return finding{why: fmt.Sprintf("%d of the last %d requests have succeeded", sum.completed-sum.errors, sum.completed)}, true
	case sum.errors == 0:
		replaced := stored.Deployment != t.deployment && now.Sub(t.since) >= window
		return finding{why: fmt.Sprintf("no request to deployment %d has failed", t.deployment)}, replaced
	case otherRelease:
		why := fmt.Sprintf("only %d of the last %d requests to deployment %d have failed", sum.errors, sum.completed, t.deployment)
		return finding{why: why}, now.Sub(t.since) >= window
	}
	differs := failing.percent != stored.Percent || stored.Deployment != t.deployment
	return failing, differs && now.Sub(t.updated) >= updateEvery
}

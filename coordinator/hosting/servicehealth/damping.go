package servicehealth

import (
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// downAfter and degradedAfter are how much of an outage adds up before it is announced.
	// They leave time for a restart, and for the new instances of a service that scales up.
	downAfter     = 30 * time.Second
	degradedAfter = 2 * time.Minute
	// An improvement counts once it has lasted settleAfter. That doubles with each relapse, up to maxDoublings times.
	settleAfter  = time.Minute
	maxDoublings = 5
)

// episode follows one service from the first sign of an outage until it has settled. It is pure.
// A new leader starts a new one, which delays an event but neither loses nor repeats it.
type episode struct {
	outage service.Outage // at the latest observation
	at     ci.ClusterTime
	// down includes only the time without a healthy instance, and impaired that of any outage.
	down, impaired tally
}

// tally adds up the time in a condition. Short interruptions do not reset it, so a crash loop counts as one outage.
type tally struct {
	total time.Duration
	clear time.Duration // since the condition last held
}

func (t *tally) add(held bool, d, settle time.Duration) {
	if held {
		t.total += d
		t.clear = 0
		return
	}
	t.clear += d
	if t.clear >= settle {
		t.total = 0
	}
}

// observe notes the outage that begins or continues now, and returns the one that should be announced.
func (e *episode) observe(now ci.ClusterTime, outage service.Outage, reported service.ReportedHealth) service.Outage {
	settle := settleAfter << min(reported.Relapses, maxDoublings)
	elapsed := now.Sub(e.at)
	e.down.add(e.outage == service.OutageDown, elapsed, settle)
	e.impaired.add(e.outage != service.OutageNone, elapsed, settle)
	e.outage, e.at = outage, now

	switch {
	case outage == service.OutageDown && e.down.total >= downAfter:
		return service.OutageDown
	case reported.Outage == service.OutageNone && outage != service.OutageNone && e.impaired.total >= degradedAfter:
		return service.OutageDegraded
	case outage == service.OutageNone && e.impaired.clear >= settle:
		return service.OutageNone
	case reported.Outage == service.OutageDown && outage == service.OutageDegraded && e.down.clear >= settle:
		return service.OutageDegraded
	}
	return reported.Outage
}

// settled reports whether nothing is left of the episode.
func (e *episode) settled() bool { return e.outage == service.OutageNone && e.impaired.total == 0 }

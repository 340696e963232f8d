package pipeline

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestSoakIgnoresClockJumps(t *testing.T) {
	const day = 24 * time.Hour
	for name, ahead := range map[string][3]time.Duration{
		"fast during the soak":   {0, day, 0},
		"fast at its start":      {day, 0, 0},
		"slow during the soak":   {0, -day, 0},
		"slow at its start":      {-day, 0, 0},
		"fast from its start on": {0, day, day},
	} {
		t.Run(name, func(t *testing.T) {
			b := newHostedBed(t, plainFile)
			b.policy("promote: { auto: false, soak: 30m }")
			b.store.TrackClock(time.Second)
			var offset time.Duration
			b.Proposer.Stamp = func(index uint64) state.Stamp {
				stamp := b.stamp(index)
				stamp.Cluster = stamp.Cluster.Add(-offset)
				return stamp
			}
			pass := func(d, ahead time.Duration) string {
				b.now = b.now.Add(d + ahead - offset)
				offset = ahead
				b.must(&state.Tick{})
				return b.plan(prod, "r1").Verdict.Summary()
			}
			b.must(&state.Tick{})
			b.now = b.now.Add(ahead[0])
			offset = ahead[0]
			b.ship(nil)
			b.reportOn(beta, service.Status{State: service.StateHealthy})
			b.contains(pass(10*time.Minute, ahead[1]), "soaking in beta")
			b.contains(pass(19*time.Minute, ahead[2]), "soaking in beta")
			b.contains(pass(2*time.Minute, ahead[2]), "all conditions are met")
		})
	}
}

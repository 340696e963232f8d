package coordinatord

import (
	"time"

	"github.com/slipway-ci/slipway/coordinator"
	"github.com/slipway-ci/slipway/shared/base/failpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

// TestTimes gives a fleet under test short times, so that what takes minutes in
// life takes seconds there. Only a program built for tests can be asked for them.
func TestTimes(c coordinator.Config) coordinator.Config {
	if d, err := time.ParseDuration(failpoint.Value("RETENTION")); err == nil {
		c.Retention.Runs = d
	}
	if failpoint.Value("TIMES") != "short" {
		return c
	}
	c.Heartbeat, c.SuspectAfter, c.Checkpoint = 300*time.Millisecond, time.Second, 500*time.Millisecond
	c.LostAfter = 8 * time.Second
	c.Membership.Stabilise, c.Membership.DeadAfter = time.Second, 8*time.Second
	c.Fencing = ci.Fencing{SelfFence: 2 * time.Second, Grace: 500 * time.Millisecond, LostAfter: 8 * time.Second}
	return c
}

package scaler_test

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestFormerLeadersMachineAppearsAfterItsStop(t *testing.T) {
	t.Parallel()
	simulate(t, 0, func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 1})
		c.locked(func() {
			g.startTakes = time.Hour
			g.stopTakes = 10 * time.Second
			g.lateBy = 55 * time.Second
			g.listLag = 30 * time.Second
		})
		c.submit("a", 1, time.Second, ci.Step{})
		g.expect(soon, 0, 0)
		c.locked(func() {
			g.startTakes = 0
			g.refuses = true
			c.endTerm()
		})
		g.expect(soon, 0, 0)
		c.locked(func() { g.refuses = false })
		g.expect(3*time.Minute, 1, 2)
		c.expectPassed()
	})
}

func TestStopFailsWhileListsOmitTheMachine(t *testing.T) {
	t.Parallel()
	simulate(t, 0, func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 1})
		c.submit("a", 1, time.Second, ci.Step{})
		g.expect(time.Minute, 1, 1)
		c.locked(func() {
			g.listLag = time.Hour
			g.stopFails = true
		})
		g.expect(scale.DefaultIdle, 1, 1)
		c.submit("a", 1, time.Second, ci.Step{})
		g.expect(soon, 1, 1)
		c.locked(func() {
			g.listLag = 0
			g.stopFails = false
		})
		g.expect(2*time.Minute, 1, 2)
		c.expectPassed()
	})
}

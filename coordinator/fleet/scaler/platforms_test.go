package scaler_test

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
)

var platformStories = map[string]func(*cluster){
	"a full x86 group does not overflow to Arm": func(c *cluster) {
		arm := c.group("arm", scale.Spec{Max: 1, Shape: scale.Shape{Tags: map[string]string{"arch": "arm64"}}})
		amd := c.group("g", scale.Spec{Max: 1, Shape: scale.Shape{Slots: 1}})
		c.submit("a", 3, 10*time.Minute, ci.Step{})
		amd.expect(2*time.Minute, 1, 1)
		arm.expect(soon, 0, 0)
		c.submit("a", 1, 10*time.Minute, ci.Step{Tags: map[string]string{"arch": "any"}})
		arm.expect(2*time.Minute, 1, 1)
	},
	"an instance starts a host of its platform": func(c *cluster) {
		amd := c.dockerGroup(scale.Spec{Max: 1})
		arm := c.group("arm", scale.Spec{Max: 3, Shape: scale.Shape{Tags: map[string]string{"arch": "arm64"}}})
		c.locked(func() {
			arm.image = fullImage
			c.addPermanentHost()
			c.deploy("api", "linux/arm64")
		})
		arm.expect(10*time.Minute, 1, 1)
		amd.expect(soon, 0, 0)
		c.locked(func() {
			if c.scaling().HostOf(c.servedBy("api")) == nil {
				c.t.Errorf("the service is %+v", c.store.View().Services()[0])
			}
		})
	},
}

func TestPlatforms(t *testing.T) {
	for name, story := range platformStories {
		t.Run(name, func(t *testing.T) { simulate(t, 0, story) })
	}
}

package scaler_test

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

var (
	withGPU = scale.Shape{Slots: 1, Tags: map[string]string{"gpu": "t4"}}
	onGPU   = ci.Step{Tags: withGPU.Tags}
)

func (c *cluster) expectRunPassed(run ci.RunID) {
	c.t.Helper()
	if c.store.View().Run(run).State != ci.RunPassed {
		c.t.Errorf("%s has not passed\n%s", run, c.describe())
	}
}

// smallGroup returns a group of one small host, which boots slower than others by delay.
func (c *cluster) smallGroup(delay time.Duration) *cloud {
	g := c.group("small", scale.Spec{Max: 1, Shape: scale.Shape{Slots: 1, MilliCPU: 2000}})
	c.locked(func() { g.bootDelay = delay })
	return g
}

// keepsItsHost is a story in which a small step is ahead of one that needs a special host, which boots first.
func keepsItsHost(spec scale.Spec, def ci.Step, lead time.Duration) func(*cluster) {
	return func(c *cluster) {
		small := c.smallGroup(lead)
		special := c.group("a-special", spec)
		first := cpus(1)
		first.Priority = 1
		c.submit("a", 1, time.Hour, first)
		run := c.submit("a", 1, time.Minute, def)
		special.expect(bootTime+time.Minute+soon, 1, 1)
		small.expect(0, 1, 1)
		c.expectRunPassed(run)
	}
}

// mixedStories have groups of different hosts.
var mixedStories = map[string]func(*cluster){
	"a large step keeps its host":      keepsItsHost(scale.Spec{Max: 1, Shape: scale.Shape{MilliCPU: 8000}}, cpus(8), soon),
	"a GPU step keeps its host":        keepsItsHost(scale.Spec{Max: 1, Shape: withGPU}, onGPU, soon),
	"one GPU step starts one GPU host": keepsItsHost(scale.Spec{Max: 3, Shape: withGPU}, onGPU, soon),
	"a GPU step keeps its host while the small one settles": func(c *cluster) {
		small := c.smallGroup(-soon)
		gpu := c.dockerGroup(scale.Spec{Max: 3, Shape: withGPU})
		c.locked(func() { small.prepare = withoutDocker })
		c.submit("a", 1, time.Hour, inContainer)
		elapse(time.Second)
		run := c.submit("a", 1, time.Second, onGPU)
		gpu.expect(bootTime+soon, 1, 1)
		c.expectRunPassed(run)
	},
	"a later urgent step leaves a booting GPU host": func(c *cluster) {
		small := c.smallGroup(0)
		gpu := c.group("gpu", scale.Spec{Max: 3, Shape: withGPU})
		run := c.submit("a", 1, time.Second, onGPU)
		gpu.expect(2*soon, 1, 1)
		c.submit("a", 1, time.Hour, ci.Step{Priority: 1})
		gpu.expect(bootTime-soon, 1, 1)
		small.expect(0, 1, 1)
		c.expectRunPassed(run)
	},
	"plain steps fill plain hosts before a GPU host": func(c *cluster) {
		c.group("plain", scale.Spec{Min: 1, Max: 1})
		gpu := c.group("gpu", scale.Spec{Min: 1, Max: 1, Shape: withGPU})
		gpu.expect(time.Minute, 1, 1)
		c.submit("a", 4, time.Hour, ci.Step{})
		elapse(soon)
		run := c.submit("a", 1, time.Second, onGPU)
		elapse(soon)
		c.expectRunPassed(run)
	},
	"a plain step uses an idle GPU host": func(c *cluster) {
		small := c.smallGroup(0)
		c.group("gpu", scale.Spec{Min: 1, Max: 1, Shape: withGPU}).expect(time.Minute, 1, 1)
		c.expectFreeSlot()
		small.expect(0, 0, 0)
	},
	"a plain step keeps its turn for the quota": func(c *cluster) {
		c.smallGroup(0)
		c.must(&state.SetLimits{Tenant: "a", Quota: ci.Quota{MilliCPU: 1000}})
		gpu := c.group("gpu", scale.Spec{Max: 1, Shape: withGPU})
		c.submit("a", 9, time.Minute, ci.Step{Tags: onGPU.Tags, Resources: cpus(1).Resources})
		gpu.expect(time.Minute, 1, 1)
		run := c.submit("a", 1, time.Second, ci.Step{Priority: 1, Resources: cpus(1).Resources})
		elapse(time.Minute)
		c.expectRunPassed(run)
	},
	"a plain step keeps its turn for a GPU host if its group is full": func(c *cluster) {
		c.smallGroup(0)
		gpu := c.group("gpu", scale.Spec{Max: 1, Shape: withGPU})
		c.submit("a", 1, time.Hour, ci.Step{})
		c.submit("a", 9, time.Minute, onGPU)
		gpu.expect(time.Minute, 1, 1)
		run := c.submit("b", 1, time.Second, ci.Step{})
		elapse(time.Minute)
		c.expectRunPassed(run)
	},
	"a reason names no agent of another queue": func(c *cluster) {
		c.group("other", scale.Spec{Min: 1, Max: 1, Shape: scale.Shape{Queues: []string{"other"}}})
		g := c.smallGroup(0)
		run := c.submit("a", 1, time.Second, onGPU)
		g.expect(time.Minute, 0, 0)
		c.expectWhy(run, ci.WaitNoAgent, "no agent serves queue default; group")
		c.submit("a", 1, time.Second, ci.Step{})
		g.expect(time.Minute, 1, 1)
		c.expectWhy(run, ci.WaitNoAgent, c.store.View().Agent("agent1").Name+": its tag gpu")
	},
}

func TestMixedStories(t *testing.T) {
	t.Parallel()
	for name, story := range mixedStories {
		t.Run(name, func(t *testing.T) { simulate(t, 0, story) })
	}
}

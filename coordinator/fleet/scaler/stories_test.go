package scaler_test

import (
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

func cpus(n int64) ci.Step { return ci.Step{Resources: ci.Resources{MilliCPU: n * 1000}} }

var (
	inContainer = ci.Step{Executor: ci.ExecutorDocker, Image: "x"}
	viaASG      = scale.Driver{ASG: "asg"}
)

// neverBelow fails if fewer than n of the group's machines take steps at any time from now on.
func (c *cloud) neverBelow(n int) {
	c.every(time.Second, func() {
		ready := 0
		for _, a := range c.store.View().Agents() {
			if a.TakesWork() && a.Has(ci.ExecutorDocker) {
				ready++
			}
		}
		if ready < n && !c.t.Failed() {
			c.t.Errorf("%d hosts take steps, want at least %d\n%s", ready, n, c.describe())
		}
	})
}

func (c *cluster) dockerGroup(spec scale.Spec) *cloud {
	g := c.group("g", spec)
	c.locked(func() { g.image = fullImage })
	return g
}

// hungStop returns a single-use group whose first host has run a step, and is in a stop that hangs.
func (c *cluster) hungStop(spec scale.Spec) *cloud {
	useOnce(&spec)
	g := c.group("g", spec)
	c.locked(func() { g.stopTakes = time.Hour })
	c.submit("a", 1, time.Second, ci.Step{})
	g.expect(time.Minute, 1, 1)
	c.locked(g.heal)
	return g
}

// drainedByMaximum returns a group with a maximum of zero, whose only host still runs a step.
func (c *cluster) drainedByMaximum() *cloud {
	g := c.group("g", scale.Spec{Max: 1})
	c.submit("a", 1, time.Hour, ci.Step{})
	g.expect(time.Minute, 1, 1)
	c.locked(func() { g.edit(func(s *scale.Spec) { s.Max = 0 }) })
	g.expect(soon, 1, 1)
	if c.store.View().Agent("agent0").TakesWork() {
		c.t.Error("the host above the maximum takes steps")
	}
	return g
}

func (c *cluster) expectFreeSlot() {
	run := c.submit("a", 1, time.Second, ci.Step{})
	elapse(2 * soon)
	if c.store.View().Run(run).State != ci.RunPassed {
		c.t.Errorf("a step waits beside free slots\n%s", c.describe())
	}
}

// refreshOnlyHost expects that one boot replaces a group's only host, without a gap.
func (c *cluster) refreshOnlyHost(spec scale.Spec) {
	g := c.dockerGroup(spec)
	g.expect(2*time.Minute, 1, 1)
	g.neverBelow(1)
	g.refresh()
	g.expect(soon, 2, 2)
	g.expect(3*time.Minute, 1, 2)
	if c.store.View().Agent("agent0") != nil {
		c.t.Error("the old host remains")
	}
}

// expectPreferred expects that an ordinary step starts a host of the first group only.
func (c *cluster) expectPreferred(first, second *cloud) {
	c.submit("a", 1, time.Second, ci.Step{})
	first.expect(soon, 1, 1)
	second.expect(0, 0, 0)
}

var stories = map[string]func(*cluster){
	"a light load keeps its spare": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 3, Spare: 1, Idle: time.Minute})
		g.expect(time.Minute, 1, 1)
		for range 15 {
			c.submit("a", 1, soon, ci.Step{})
			elapse(20 * time.Second)
		}
		g.expect(0, 2, 2)
		g.expect(time.Minute, 1, 2)
	},
	"a reserved host is not free": func(c *cluster) {
		big := c.group("big", scale.Spec{Max: 1, Shape: scale.Shape{MilliCPU: 16_000}})
		c.submit("a", 2, time.Hour, cpus(5))
		c.submit("a", 1, time.Minute, cpus(16))
		small := c.group("small", scale.Spec{Max: 1, Shape: scale.Shape{MilliCPU: 2000}})
		watchProgress(big)
		small.expect(4*time.Minute, 0, 0)
		c.submit("b", 1, time.Minute, cpus(1))
		small.expect(2*time.Minute, 1, 1)
	},
	"a new queue under a backlog": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 2})
		watchProgress(g)
		for i := range 120 {
			c.submit("a", 1, time.Duration(20+i%13)*time.Second, ci.Step{})
		}
		g.expect(time.Minute, 2, 2)
		c.locked(func() { g.edit(func(s *scale.Spec) { s.Queues = []string{"default", "urgent"} }) })
		run := c.submit("a", 1, time.Second, ci.Step{Queue: "urgent", Priority: 100})
		g.expect(3*time.Minute, 2, 4)
		if c.store.View().Run(run).State != ci.RunPassed {
			c.t.Error("the urgent step waits for the backlog")
		}
	},
	"the first host lacks Docker at the maximum": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Max: 1, Min: 1, Idle: time.Hour})
		watchProgress(g)
		c.locked(func() { g.prepare = withoutDocker })
		g.after(time.Minute, g.heal)
		c.submit("a", 1, time.Second, inContainer)
		g.expect(150*time.Second, 1, 2)
		c.expectPassed()
	},
	"hosts without Docker cause one wave": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Max: 20, Idle: 5 * time.Second})
		c.locked(func() { g.prepare = withoutDocker })
		c.submit("a", 16, time.Second, inContainer)
		g.expect(6*time.Minute, 0, 6)
		g.expectProblem("offers no containers")
	},
	"Docker starts after the agent": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Max: 5, Idle: 2 * time.Second})
		c.locked(func() { g.prepare = withoutDocker })
		c.submit("a", 1, time.Second, inContainer)
		g.expect(65*time.Second, 1, 1)
		g.expectProblem("")
		a := *c.store.View().Agent("agent0")
		a.Tags = map[string]string{}
		fullImage(&a)
		c.must(&state.RegisterAgent{Agent: a})
		g.expect(time.Minute, 0, 1)
		c.expectPassed()
	},
	"an oversized step delays no other": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 5, Idle: 5 * time.Second})
		run := c.submit("a", 1, time.Second, cpus(64))
		g.expect(4*time.Minute, 0, 3)
		g.expectProblem("it has 16.0 cores")
		c.submit("b", 12, time.Second, ci.Step{})
		g.expect(soon, 3, 6)
		c.must(&state.CancelRun{Run: run, Reason: ci.ReasonCanceledUser})
		g.expect(time.Minute, 0, 6)
		g.expectProblem("")
	},
	"an oversized step drains no busy host": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 1})
		c.submit("a", 1, time.Hour, ci.Step{})
		g.expect(2*time.Minute, 1, 1)
		oversized := c.submit("b", 1, time.Second, cpus(64))
		g.expect(time.Minute, 1, 1)
		c.expectWhy(oversized, ci.WaitScalingFailed, "once a host is idle")
		c.expectFreeSlot()
	},
	"a restored maximum cancels the drain": func(c *cluster) {
		g := c.drainedByMaximum()
		c.locked(func() { g.edit(func(s *scale.Spec) { s.Max = 1 }) })
		c.expectFreeSlot()
		g.expect(0, 1, 1)
	},
	"a restored maximum keeps a user's drain": func(c *cluster) {
		g := c.drainedByMaximum()
		c.must(&state.DrainAgent{ID: "agent0"})
		c.locked(func() { g.edit(func(s *scale.Spec) { s.Max = 1 }) })
		g.expect(soon, 1, 1)
		if c.store.View().Agent("agent0").TakesWork() {
			c.t.Error("the drained agent takes steps")
		}
	},
	"a light load that visits every host keeps one": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 3, Idle: 2 * time.Minute})
		c.submit("a", 12, time.Minute, ci.Step{})
		g.expect(2*time.Minute, 3, 3)
		c.locked(func() { c.failing = true }) // each run avoids the hosts of the earlier failures
		for range 12 {
			c.submit("a", 1, time.Second, ci.Step{})
			elapse(20 * time.Second)
		}
		g.expect(0, 1, 3)
	},
	"a step for another group tries no small hosts": func(c *cluster) {
		small := c.group("a-small", scale.Spec{Max: 5, Idle: 5 * time.Second})
		big := c.group("big", scale.Spec{Max: 1})
		c.locked(func() { small.image = func(a *ci.Agent) { a.Capacity.MilliCPU = 2000 } })
		c.submit("a", 3, time.Minute, cpus(16))
		small.expect(5*time.Minute, 0, 1)
		small.expectProblem("")
		big.expect(0, 1, 1)
		c.expectPassed()
	},
	"the smallest recent host sets the plan": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 9, Idle: 5 * time.Second})
		for i, size := range []int64{4000, 16_000} {
			c.locked(func() { g.image = func(a *ci.Agent) { a.Capacity.MilliCPU = size } })
			c.submit("a", 1, time.Second, ci.Step{})
			g.expect(time.Minute, 0, i+1)
		}
		c.submit("a", 4, time.Second, cpus(4))
		g.expect(soon, 4, 6)
	},
	"one failed start doubles no other": func(c *cluster) {
		g := c.group("a", scale.Spec{Max: 9})
		fallback := c.group("b", scale.Spec{Max: 9})
		c.submit("a", 12, time.Minute, ci.Step{})
		g.expect(soon, 3, 3)
		c.locked(func() { g.refuses = true })
		c.submit("a", 1, time.Minute, ci.Step{})
		fallback.expect(time.Minute, 1, 1)
	},
	"another zone delivers a minute late": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 9, Driver: viaASG})
		c.locked(func() { g.soldOut = true })
		run := c.submit("a", 12, time.Second, ci.Step{})
		g.expect(55*time.Second, 0, 0)
		g.expectProblem(noCapacity)
		c.expectWhy(run, ci.WaitScalingFailed, "keeps trying")
		c.locked(g.heal)
		g.expect(15*time.Second, 3, 3)
		g.expectProblem("")
	},
	"a sold-out group yields its demand": func(c *cluster) {
		g := c.group("a", scale.Spec{Max: 9, Driver: viaASG})
		fallback := c.group("b", scale.Spec{Max: 9})
		c.locked(func() { g.soldOut = true })
		c.submit("a", 8, time.Second, ci.Step{})
		fallback.expect(3*soon, 2, 2)
		g.after(3*time.Minute, g.heal)
		g.expect(5*time.Minute, 0, 0)
	},
	"a refresh replaces a quarter at a time": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Min: 8, Max: 8})
		g.expect(time.Minute, 8, 8)
		g.neverBelow(6)
		g.refresh()
		g.expect(5*time.Minute, 8, 16)
	},
	"a refresh first replaces the only host": func(c *cluster) {
		c.refreshOnlyHost(scale.Spec{Min: 1, Max: 3, Idle: time.Second})
	},
	"a refresh first replaces the only spare": func(c *cluster) {
		c.refreshOnlyHost(scale.Spec{Spare: 1, Max: 2, Driver: viaASG})
	},
	"a refresh first replaces the only busy host": func(c *cluster) {
		c.submit("a", 1, 4*time.Minute-15*time.Second, ci.Step{})
		c.refreshOnlyHost(scale.Spec{Min: 1, Max: 2, Idle: time.Second})
	},
	"the only host outlasts a broken image": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Min: 1, Max: 3, Idle: 20 * time.Second})
		g.expect(time.Minute, 1, 1)
		g.neverBelow(1)
		c.locked(func() { g.prepare = withoutDocker })
		g.refresh()
		elapse(6 * time.Minute)
		g.expectProblem("Docker engine is unavailable")
		c.locked(g.heal)
		elapse(8 * time.Minute)
		if c.store.View().Agent("agent0") != nil {
			c.t.Errorf("the old host remains after the repair\n%s", c.describe())
		}
	},
	"a tenant's own pool comes first": func(c *cluster) {
		c.must(&state.CreatePool{Pool: ci.Pool{Name: "private", Tenant: "a"}})
		c.expectPreferred(c.groupIn("private", "own", scale.Spec{Max: 1}), c.group("g", scale.Spec{Max: 1}))
	},
	"a group with fewer queues comes first": func(c *cluster) {
		both := c.group("both", scale.Spec{Max: 1, Shape: scale.Shape{Queues: []string{"default", "deploy"}}})
		c.expectPreferred(c.group("g", scale.Spec{Max: 1}), both)
	},
	"amd64 comes before a smaller Arm group": func(c *cluster) {
		arm := c.group("arm", scale.Spec{Max: 1, Shape: scale.Shape{MilliCPU: 2000, Tags: map[string]string{"arch": "arm64"}}})
		amd := c.group("g", scale.Spec{Max: 1, Shape: scale.Shape{MilliCPU: 4000, Tags: map[string]string{"arch": "amd64"}}})
		c.expectPreferred(amd, arm)
	},
	"a refresh keeps the spares": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Spare: 2, Max: 8, Driver: viaASG})
		g.expect(time.Minute, 2, 2)
		g.neverBelow(1)
		g.refresh()
		g.expect(3*time.Minute, 2, 4)
	},
	"a refresh pauses for a broken image": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Min: 3, Max: 3})
		g.expect(time.Minute, 3, 3)
		g.neverBelow(2)
		c.locked(func() { g.prepare = withoutDocker })
		g.refresh()
		g.expect(6*time.Minute, 3, 5)
		g.expectProblem("Docker engine is unavailable")
	},
	"a refresh keeps the hosts that the backlog needs": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Max: 2})
		c.submit("a", 60, time.Minute, ci.Step{Resources: demanding.Resources})
		g.expect(2*time.Minute, 2, 2)
		c.locked(func() { g.prepare = tooSmall })
		g.refresh()
		<-time.After(5 * time.Minute) // virtual time
		v := c.store.View()
		if v.Load("agent0").Slots+v.Load("agent1").Slots == 0 {
			c.t.Error("no old host works on the backlog")
		}
	},
	"a refresh moves a service first": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Min: 1, Max: 1, Idle: time.Second})
		c.locked(func() { c.deploy("api") })
		g.expect(time.Minute, 1, 1)
		g.every(time.Second, func() {
			if c.servedBy("api") == "" && !c.t.Failed() {
				c.t.Error("the service is down")
			}
		})
		g.refresh()
		g.neverBelow(1)
		g.expect(soon, 1, 1)
		g.expectProblem("cannot be replaced")
		c.locked(func() { g.edit(func(s *scale.Spec) { s.Max = 2 }) })
		g.expect(2*time.Minute, 1, 2)
		g.expectProblem("")
		if c.store.View().Agent("agent0") != nil {
			c.t.Error("the old host remains")
		}
	},
	"an instance prefers a permanent host": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Max: 1})
		c.locked(c.addPermanentHost)
		c.submit("a", 1, time.Hour, ci.Step{})
		g.after(time.Minute, func() { c.deploy("api") })
		g.expect(time.Minute+soon, 1, 1)
		c.locked(func() {
			if c.servedBy("api") != "agent0" {
				c.t.Errorf("the service is %+v", c.store.View().Services()[0])
			}
		})
	},
	"a service does not hold a vanished host": func(c *cluster) {
		g := c.dockerGroup(scale.Spec{Min: 1, Max: 1})
		c.locked(func() { c.deploy("api") })
		g.after(time.Minute, func() { g.powerOff(c.machines["agent0"], 0) })
		g.expect(3*time.Minute, 1, 2)
		c.locked(func() {
			if c.servedBy("api") != "agent1" {
				c.t.Error("the service has not moved")
			}
		})
	},
	"a step that must not run twice keeps its time": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 1})
		run := c.submit("a", 1, time.Hour, ci.Step{OnDisconnect: ci.DisconnectStop, LostAfter: 3 * time.Minute})
		g.after(time.Minute, func() { g.powerOff(c.machines["agent0"], 0) })
		g.expect(3*time.Minute, 0, 1)
		if !c.store.View().Run(run).Steps[0].Attempts[0].Live() || len(c.scaling().Hosts(g.key)) > 0 {
			c.t.Error("the attempt was lost early, or its host keeps its place")
		}
		g.expect(90*time.Second, 1, 2)
	},
	"a removal cancels a hung start": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 1, JoinTimeout: time.Hour})
		c.locked(func() { g.startTakes = 2 * time.Hour })
		c.submit("a", 1, time.Second, ci.Step{})
		g.after(soon, func() { c.must(&state.RemoveScaleGroup{Group: g.key}) })
		g.expect(30*time.Second, 0, 0)
		if c.scaling().Group(g.key) != nil {
			c.t.Error("the group remains")
		}
	},
	"another host takes the step of a hung start": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 3, JoinTimeout: time.Hour})
		c.locked(func() { g.startTakes = 2 * time.Hour })
		g.after(soon, g.heal)
		c.submit("a", 1, time.Second, ci.Step{})
		g.expect(2*time.Minute, 1, 1)
		c.expectPassed()
		g.expectProblem("has not returned")
	},
	"a slow start is reported, and costs one more host": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 9, JoinTimeout: time.Hour})
		c.locked(func() { g.startTakes = 5 * time.Minute })
		run := c.submit("a", 1, time.Second, ci.Step{})
		g.expect(4*time.Minute, 0, 0)
		c.expectWhy(run, ci.WaitScalingFailed, "start has not returned")
		g.expect(2*time.Minute+2*soon, 2, 2)
		g.expectProblem("")
		c.expectPassed()
		g.expect(7*time.Minute, 0, 2)
		c.submit("a", 1, time.Second, ci.Step{})
		g.expect(7*time.Minute, 1, 3) // the group now knows how long a start takes
	},
	"a hung stop is reported, and a repair repeats it": func(c *cluster) {
		g := c.hungStop(scale.Spec{Max: 1})
		run := c.submit("a", 1, time.Second, ci.Step{})
		g.expect(time.Minute, 1, 1)
		g.expectProblem("the driver's stop of")
		c.expectWhy(run, ci.WaitScalingFailed, "driver hangs or fails while 1 should stop")
		c.locked(func() { g.edit(func(*scale.Spec) {}) })
		g.expect(time.Minute, 0, 2)
		g.expectProblem("")
		c.expectPassed()
	},
	"a hung stop delays no other call": func(c *cluster) {
		g := c.hungStop(scale.Spec{Max: 2})
		c.submit("a", 2, time.Second, ci.Step{})
		g.expect(2*time.Minute, 1, 3)
		c.expectPassed()
	},
	"a hung stop without a machine holds no place": func(c *cluster) {
		g := c.hungStop(scale.Spec{Max: 1})
		c.locked(func() { g.powerOff(c.machines["agent0"], 0) })
		c.submit("a", 1, time.Second, ci.Step{})
		g.expect(3*time.Minute, 0, 2)
		c.expectPassed()
	},
	"a hung stop holds an Auto Scaling group for a minute": func(c *cluster) {
		g := c.hungStop(scale.Spec{Max: 2, Driver: viaASG})
		c.submit("a", 1, time.Second, ci.Step{})
		g.expect(3*time.Minute, 0, 2)
		c.expectPassed()
	},
	"unhealthy single-use hosts get no attempt": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 3, SingleUse: true, Shape: scale.Shape{Slots: 1}})
		c.locked(func() { g.prepare = func(_ *machine, a *ci.Agent) { a.Failing = true } })
		run := c.submit("a", 1, time.Second, ci.Step{})
		elapse(10 * time.Minute)
		g.expectProblem("its disk hangs")
		first := c.store.View().Run(run).Steps[0].Attempts[0]
		if first.State != ci.AttemptQueued {
			c.t.Errorf("the first attempt is %s", first.State)
		}
		c.locked(g.heal)
		c.locked(func() { g.edit(func(*scale.Spec) {}) })
		elapse(5 * time.Minute)
		c.expectPassed()
	},
	"single-use hosts boot ahead of a known chain": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 5, SingleUse: true, Idle: time.Second, Shape: scale.Shape{Slots: 1}})
		chain := ci.Step{Needs: []string{"build", "test"}}
		c.submit("a", 1, time.Minute, chain)
		g.expect(3*(bootTime+time.Minute+soon), 0, 3)
		c.submit("a", 1, time.Minute, chain)
		g.expect(bootTime+3*(time.Minute+soon), 0, 6)
		c.expectPassed()
		c.locked(func() {
			if g.billed > 6*(bootTime+time.Minute+soon) {
				c.t.Errorf("six steps were billed %s", g.billed)
			}
		})
	},
	"no group serves the queue": func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 1})
		run := c.submit("a", 1, time.Second, ci.Step{Queue: "other"})
		g.expect(soon, 0, 0)
		c.expectWhy(run, ci.WaitNoAgent, "no group that scales serves queue other")
	},
}

func TestStories(t *testing.T) {
	t.Parallel()
	for name, story := range stories {
		t.Run(name, func(t *testing.T) { simulate(t, 0, story) })
	}
}

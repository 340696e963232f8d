package scaler_test

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/hostfault"
)

const shortForm = 2

var histories = flag.Int("scaler.histories", shortForm, "number of random histories in TestFaults, at least 6; the oracles' tests grow with it")

// sampled reports whether a case runs. The short form takes one in so many, which the seed selects.
func sampled(seed uint64, i, oneIn int) bool {
	return *histories > shortForm || (seed+uint64(i))%uint64(oneIn) == 0
}

// The cloud checks at every moment that no group exceeds its maximum, and that no running
// step and no foreign machine is stopped. The seed fixes the scenario, but not the goroutines' order.
func TestFaults(t *testing.T) {
	t.Parallel()
	first := testkit.Seed(t)
	for i := range uint64(max(*histories, 6)) {
		t.Run(fmt.Sprint(i), func(t *testing.T) {
			// While an older coordinator is a member, the state keeps the rules of level 6.
			level := []int{state.Level, 6, state.Level, state.Level}[i%4]
			simulateAt(t, level, first+i, func(c *cluster) { faultyHistory(c, rand.New(rand.NewPCG(first+i, 1))) })
		})
	}
}

func faultyHistory(c *cluster, random *rand.Rand) {
	var clouds []*cloud
	for i, queue := range []string{"default", "default", "isolated"} {
		name := fmt.Sprint("g", i)
		spec := scale.Spec{Min: random.IntN(2), Spare: random.IntN(2), Max: 2 + random.IntN(4), Idle: time.Minute, SingleUse: queue == "isolated"}
		spec.Queues = []string{queue}
		spec.Slots = 3 - i
		if random.IntN(2) == 0 {
			spec.ASG = name
		}
		clouds = append(clouds, c.group(name, spec))
	}
	c.locked(func() { c.faults = 0.02 + 0.1*random.Float64() })
	for range 20 {
		tenant := []ci.TenantID{"a", "b"}[random.IntN(2)]
		length := time.Duration(1+random.IntN(120)) * time.Second
		c.submit(tenant, random.IntN(10), length, ci.Step{})
		c.submit(tenant, random.IntN(3), length, ci.Step{Queue: "isolated"})
		time.Sleep(time.Duration(random.IntN(200)) * time.Second)
		for _, a := range c.store.View().Agents() { // an operator who resumes a retired host achieves nothing
			c.try(&state.ResumeAgent{ID: a.ID})
		}
	}
	c.locked(func() { c.faults = 0 })
	var unsettled string
	for range 180 {
		time.Sleep(time.Minute)
		c.locked(func() { unsettled = c.unsettled(clouds) })
		if unsettled == "" {
			c.locked(func() { c.t.Logf("%d steps on %d agents under %d leaders", len(c.steps), len(c.machines), c.terms) })
			return
		}
	}
	for _, g := range clouds {
		for _, h := range c.scaling().Hosts(g.key) {
			c.t.Logf("%+v", h)
		}
	}
	c.t.Errorf("three hours after the last fault, %s", unsettled)
}

func (c *cluster) unsettled(clouds []*cloud) string {
	for run, s := range c.steps {
		if !s.passed {
			why, _ := c.scheduler.Why(run, "s")
			return fmt.Sprintf("%d steps have not run: %s", c.unfinished(), why.Message)
		}
	}
	for _, g := range clouds {
		want := max(g.spec.Min, g.spec.Spare)
		hosts := c.scaling().Hosts(g.key)
		if len(g.existing) != want || len(hosts) != want || g.desired > want {
			return fmt.Sprintf("%s has the machines %v and %d hosts, want %d: %+v", g.key, g.names(), len(hosts), want, c.scaling().Group(g.key).Decisions)
		}
	}
	return ""
}

// expect waits, and then checks how many machines the group has, and has had in all.
func (c *cloud) expect(wait time.Duration, existing, created int) {
	c.t.Helper()
	time.Sleep(wait)
	synctest.Wait()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.existing) != existing || c.created != created {
		c.t.Fatalf("%s has %d of %d machines, want %d of %d: %+v", c.key, len(c.existing), c.created, existing, created, c.scaling().Group(c.key).Decisions)
	}
}

func (c *cluster) expectWhy(run ci.RunID, code ci.WaitCode, text string) {
	c.t.Helper()
	why, _ := c.scheduler.Why(run, "s")
	if why.Code != code || !strings.Contains(why.Message, text) {
		c.t.Errorf("the step waits with %+v, want %s and %q", why, code, text)
	}
}

func (c *cluster) expectPassed() {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.unfinished() > 0 {
		c.t.Errorf("%d steps have not passed", c.unfinished())
	}
}

func (c *cloud) expectProblem(text string) {
	c.t.Helper()
	got := c.scaling().Problem(c.scaling().Group(c.key))
	if !strings.Contains(got, text) || (got == "") != (text == "") {
		c.t.Errorf("%s has the problem %q, want %q", c.key, got, text)
	}
}

const soon = 5 * time.Second

var scenarios = map[string]func(c *cluster, spec scale.Spec){
	"from zero and back": func(c *cluster, spec scale.Spec) {
		g := c.group("g", spec)
		g.expect(time.Minute, 0, 0)
		run := c.submit("a", 9, time.Minute, ci.Step{})
		g.expect(soon, 3, 3)
		c.expectWhy(run, ci.WaitHostStarting, "default/g")
		g.expect(6*time.Minute, 3, 3)
		g.expect(3*time.Minute, 0, 3)
		c.expectPassed()
		var history []string
		for _, s := range c.scaling().Samples(g.key) {
			history = append(history, fmt.Sprint(s.Hosts, s.Running, s.Waiting))
		}
		if got := strings.Join(history, ", "); got != "3 9 9, 3 9 0, 3 0 0, 0 0 0" {
			c.t.Errorf("the history is %s", got)
		}
	},
	"a new host without the bucket fails only if the leader has it": func(c *cluster, spec scale.Spec) {
		c.locked(func() {
			c.firstRefusal = hostfault.NoBucketPrefix + "timeout"
			c.bucketProblem = errors.New("timeout")
		})
		spec.Min = 1
		g := c.group("g", spec)
		g.expect(2*time.Minute, 1, 1)
		c.submit("a", 1, time.Minute, ci.Step{})
		g.expect(20*time.Minute, 1, 1)
		g.expectProblem("")
		c.locked(func() { c.bucketProblem = nil })
		time.Sleep(scale.UnhealthyAfter + time.Minute)
		g.expectProblem("cannot use the bucket")
	},
	"the maximum": func(c *cluster, spec scale.Spec) {
		g := c.group("g", spec)
		first := c.submit("a", 1, time.Minute, ci.Step{})
		last := c.submit("a", 60, time.Minute, ci.Step{})
		g.expect(soon, 10, 10)
		c.expectWhy(first, ci.WaitHostStarting, "")
		c.expectWhy(last, ci.WaitGroupAtMax, "maximum of 10 hosts")
	},
	"a quota holds steps": func(c *cluster, spec scale.Spec) {
		g := c.group("g", spec)
		c.must(&state.SetLimits{Tenant: "a", Quota: ci.Quota{Running: 5}})
		last := c.submit("a", 40, time.Minute, ci.Step{})
		g.expect(soon, 2, 2)
		c.expectWhy(last, ci.WaitTenantQuota, "steps ahead")
		g.expect(5*time.Minute, 2, 2)
	},
	"steps that fit no group": func(c *cluster, spec scale.Spec) {
		spec.MilliCPU = 8000
		g := c.group("g", spec)
		c.submit("a", 1, time.Minute, ci.Step{Queue: "other"})
		c.submit("a", 1, time.Minute, ci.Step{Tags: map[string]string{"arch": "arm64"}})
		run := c.submit("a", 1, time.Minute, ci.Step{Resources: ci.Resources{MilliCPU: 9000}})
		g.expect(time.Minute, 0, 0)
		c.expectWhy(run, ci.WaitNoAgent, "it has 8.0 cores")
	},
	"the smallest hosts that fit": func(c *cluster, spec scale.Spec) {
		big := c.group("big", scale.Spec{Max: 5, Shape: scale.Shape{MilliCPU: 16_000}})
		spec.MilliCPU = 4000
		small := c.group("small", spec)
		c.submit("a", 4, time.Minute, ci.Step{Resources: ci.Resources{MilliCPU: 2000}})
		c.submit("a", 1, time.Minute, ci.Step{Resources: ci.Resources{MilliCPU: 15_000}})
		small.expect(soon, 2, 2)
		big.expect(0, 1, 1)
	},
	"an exclusive cache needs a host for each step": func(c *cluster, spec scale.Spec) {
		g := c.group("g", spec)
		c.submit("a", 3, time.Minute, ci.Step{Caches: []ci.CacheSpec{{Key: "k", Path: "/c", Mode: "exclusive"}}})
		g.expect(2*time.Minute, 3, 3)
		c.expectPassed()
	},
	"hosts smaller than declared": func(c *cluster, spec scale.Spec) {
		spec.Memory = 16 << 30
		g := c.group("g", spec)
		run := c.submit("a", 1, time.Minute, ci.Step{Resources: ci.Resources{Memory: 16 << 30}})
		g.expect(15*time.Minute, 0, 4)
		c.expectWhy(run, ci.WaitScalingFailed, "it has 15360 MiB")
		g.expectProblem("it has 15360 MiB")
	},
	"an image that later gets Docker": func(c *cluster, spec scale.Spec) {
		g := c.group("g", spec)
		c.submit("a", 1, time.Minute, ci.Step{Executor: ci.ExecutorDocker, Image: "x"})
		g.expect(20*time.Minute, 0, 4)
		c.locked(func() { g.prepare = func(_ *machine, a *ci.Agent) { a.Executors = []string{ci.ExecutorDocker} } })
		g.expect(28*time.Minute, 0, 5)
		c.expectPassed()
	},
	"a trickle of short steps keeps one host": func(c *cluster, spec scale.Spec) {
		g := c.group("g", spec)
		c.submit("a", 20, time.Minute, ci.Step{})
		for range 30 {
			time.Sleep(time.Minute)
			c.submit("a", 2, time.Millisecond, ci.Step{})
		}
		g.expect(soon, 1, 6)
	},
	"spares": func(c *cluster, spec scale.Spec) {
		spec.Spare = 2
		spec.Min = 1
		g := c.group("g", spec)
		g.expect(10*time.Minute, 2, 2)
		c.submit("a", 2, time.Minute, ci.Step{})
		g.expect(soon, 3, 3)
		g.expect(10*time.Minute, 2, 3)
	},
	"another group takes the demand": func(c *cluster, spec scale.Spec) {
		spot := c.group("a-spot", spec)
		c.locked(func() { spot.refuses = true })
		fallback := c.group("b-fallback", scale.Spec{Max: 10})
		c.submit("a", 8, time.Minute, ci.Step{})
		fallback.expect(3*soon, 2, 2)
		spot.expectProblem("host ")
		fallback.expect(10*time.Minute, 0, 2)
		c.expectPassed()
		c.locked(func() { spot.refuses = false })
		c.submit("a", 1, time.Minute, ci.Step{})
		spot.expect(2*time.Minute, 1, 1)
		spot.expectProblem("")
	},
	"unhealthy hosts are replaced with backoff": func(c *cluster, spec scale.Spec) {
		g := c.group("g", spec)
		c.locked(func() { g.prepare = func(_ *machine, a *ci.Agent) { a.Failing = true; a.Executors = nil } })
		c.submit("a", 1, time.Minute, ci.Step{})
		g.expect(30*time.Minute, 0, 4) // 8 without backoff
		g.expectProblem("its disk hangs")
		c.locked(func() { g.prepare = func(*machine, *ci.Agent) {} })
		g.expect(20*time.Minute, 0, 5)
		g.expectProblem("")
		c.expectPassed()
	},
	"a step leaves a broken host for a new one": func(c *cluster, spec scale.Spec) {
		g := c.group("g", spec)
		c.locked(func() { g.prepare = func(m *machine, _ *ci.Agent) { m.broken = g.created == 1 } })
		run := c.submit("a", 1, time.Minute, ci.Step{})
		g.expect(3*time.Minute, 2, 2)
		c.expectPassed()
		if n := len(c.store.View().Run(run).Steps[0].Attempts); n != 2 {
			c.t.Errorf("the step took %d attempts, want 2", n)
		}
	},
	"a drained host is no capacity": func(c *cluster, spec scale.Spec) {
		g := c.group("g", spec)
		c.submit("a", 1, time.Hour, ci.Step{})
		g.expect(time.Minute, 1, 1)
		c.must(&state.DrainAgent{ID: "agent0"})
		c.submit("a", 1, time.Minute, ci.Step{})
		g.expect(soon, 2, 2)
	},
	"new queues replace idle hosts": func(c *cluster, spec scale.Spec) {
		spec.Min = 1
		g := c.group("g", spec)
		g.expect(time.Minute, 1, 1)
		spec.Queues = []string{"other"}
		c.group("g", spec)
		c.submit("a", 1, time.Second, ci.Step{Queue: "other"})
		elapse(time.Minute)
		c.expectPassed()
		g.expect(20*time.Second, 1, 2) // the old host stops after the new one has joined
	},
	"a removal waits for running steps": func(c *cluster, spec scale.Spec) {
		spec.Min = 3
		g := c.group("g", spec)
		c.submit("a", 1, 10*time.Minute, ci.Step{})
		g.expect(time.Minute, 3, 3)
		c.must(&state.RemoveScaleGroup{Group: g.key})
		g.expect(time.Minute, 1, 3)
		g.expect(10*time.Minute, 0, 3)
		c.expectPassed()
		if c.scaling().Group(g.key) != nil {
			c.t.Error("the group remains")
		}
	},
	"a machine without a record": func(c *cluster, spec scale.Spec) {
		g := c.group("g", spec)
		c.locked(func() { g.create(scale.IDPrefix("c", g.key)+"leftover22", "revoked") })
		g.expect(5*time.Minute, 0, 1)
	},
}

func TestScenarios(t *testing.T) {
	t.Parallel()
	for name, scenario := range scenarios {
		for _, asg := range []string{"", "asg"} {
			t.Run(name+"/"+cmp.Or(asg, "program"), func(t *testing.T) {
				simulate(t, 0, func(c *cluster) { scenario(c, scale.Spec{Max: 10, Driver: scale.Driver{ASG: asg}}) })
			})
		}
	}
}

func TestAnInstanceWhoseAgentLacksTheTagIsNotStopped(t *testing.T) {
	t.Parallel()
	simulate(t, 0, func(c *cluster) {
		g := c.group("g", scale.Spec{Max: 10, Driver: scale.Driver{ASG: "asg"}})
		c.locked(func() { g.prepare = func(_ *machine, a *ci.Agent) { a.Tags = nil } })
		c.submit("a", 1, 10*time.Minute, ci.Step{})
		g.expect(12*time.Minute, 1, 1)
		c.expectPassed()
		g.expectProblem("have the tag instance_id")
	})
}

package scaler_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	faultPeriod = 4 * time.Minute
	longestStep = 90 * time.Second
	// bootsPerFault is how many further machines each fault may cost.
	bootsPerFault = 2
)

// demanding needs all that a healthy host has, and none of it is declared.
var demanding = ci.Step{
	Executor: ci.ExecutorDocker, Image: "x", Tags: map[string]string{"gpu": "a100"}, Resources: ci.Resources{Memory: 3 << 30},
}

func fullImage(a *ci.Agent) {
	a.Executors = []string{ci.ExecutorDocker, ci.ExecutorProcess}
	a.Tags["gpu"] = "a100"
}

func withoutDocker(_ *machine, a *ci.Agent) {
	a.Executors = []string{ci.ExecutorProcess}
	a.Tags[ci.TagDockerEngine] = "it does not answer"
}

// input is a kind of trouble.
type input struct {
	name string
	// spec adapts the random settings. It is optional.
	spec func(*scale.Spec)
	// begin runs under the lock. Its faults last until heal.
	begin func(*cloud)
	// lingers is how long the documented time limits let its effects outlast it.
	lingers time.Duration
	blocks  bool // no step can run while it lasts
}

// faulty returns the begin of an input that changes one in so many new machines.
func faulty(oneIn int, change func(*machine, *ci.Agent)) func(*cloud) {
	return func(g *cloud) {
		earlier := g.prepare
		g.prepare = func(m *machine, a *ci.Agent) {
			earlier(m, a)
			if g.random.IntN(oneIn) == 0 {
				g.injected++
				change(m, a)
			}
		}
	}
}

// sometimes returns the begin of an input that acts three times while the faults last.
func sometimes(act func(*cloud)) func(*cloud) {
	return func(g *cloud) {
		for range 3 {
			g.after(g.upTo(faultPeriod), func() {
				g.injected += len(g.existing)
				act(g)
			})
		}
	}
}

func (c *cloud) heal() {
	c.prepare = func(*machine, *ci.Agent) {}
	c.refuses = false
	c.soldOut = false
	c.outage = false
	c.startTakes = 0
	c.stopTakes = 0
}

func tooSmall(_ *machine, a *ci.Agent) { a.Capacity.Memory = 2 << 30 }

func useProgram(s *scale.Spec) { s.ASG = "" }

func useOnce(s *scale.Spec) {
	s.SingleUse = true
	s.Slots = 1
}

func reuseHosts(s *scale.Spec) {
	s.SingleUse = false
	s.Slots = 4
}

var inputs = []input{
	{name: "starts fail", blocks: true, begin: func(g *cloud) { g.refuses = true }},
	{name: "no capacity", blocks: true, lingers: time.Minute, begin: func(g *cloud) { g.soldOut = true }},
	{name: "hosts are smaller than declared", blocks: true, spec: func(s *scale.Spec) { s.Memory = 16 << 30 }, begin: faulty(1, tooSmall)},
	{name: "hosts differ in size", begin: faulty(2, tooSmall)},
	{name: "hosts differ in tags", begin: faulty(2, func(_ *machine, a *ci.Agent) { delete(a.Tags, "gpu") })},
	{name: "hosts lack Docker", blocks: true, lingers: scale.UnhealthyAfter, begin: faulty(1, withoutDocker)},
	{name: "hosts are unhealthy", blocks: true, lingers: scale.UnhealthyAfter, begin: faulty(1, func(_ *machine, a *ci.Agent) { a.Failing = true })},
	{name: "hosts leave at once", blocks: true, begin: faulty(1, func(m *machine, _ *ci.Agent) { m.leaving = true })},
	{name: "machines vanish at once", blocks: true, begin: faulty(1, func(m *machine, _ *ci.Agent) {
		m.cloud.after(5*time.Second, func() { m.cloud.powerOff(m, 0) })
	})},
	{name: "machines vanish under steps", begin: sometimes(func(g *cloud) {
		for _, name := range g.names() {
			if g.existing[name].running > 0 {
				g.powerOff(g.existing[name], 0)
			}
		}
	})},
	{name: "starts are late", spec: useProgram, lingers: time.Minute, begin: func(g *cloud) { g.startTakes = time.Minute }},
	{name: "starts hang", blocks: true, spec: useProgram, lingers: scale.DefaultJoinTimeout, begin: func(g *cloud) { g.startTakes = time.Hour }},
	{name: "starts hang until a repair", spec: useProgram, lingers: 2 * time.Minute, begin: func(g *cloud) {
		g.startTakes = time.Hour
		g.after(faultPeriod+time.Second, func() { g.edit(func(*scale.Spec) {}) })
	}},
	{name: "leaders change during starts", spec: useProgram, lingers: time.Minute, begin: func(g *cloud) {
		g.startTakes = 15 * time.Second
		g.after(5*time.Second, func() { g.endTerm() })
		sometimes(func(g *cloud) { g.endTerm() })(g)
	}},
	{name: "tags are edited", lingers: longestStep, begin: sometimes(func(g *cloud) {
		g.edit(func(s *scale.Spec) { s.Tags = map[string]string{"edit": g.now().String()} })
	})},
	{name: "hosts are refreshed", lingers: longestStep, begin: sometimes((*cloud).refresh)},
	{name: "hosts are drained", spec: func(s *scale.Spec) { s.Idle = 6 * time.Minute }, lingers: longestStep, begin: sometimes(func(g *cloud) {
		for _, h := range g.scaling().Hosts(g.key) {
			for _, agent := range h.Agents {
				g.try(&state.DrainAgent{ID: agent})
			}
		}
	})},
	{name: "services are deployed", spec: reuseHosts, begin: func(g *cloud) {
		if g.spec.SingleUse { // by the other input; such a pool may have no host for services
			return
		}
		g.injected++
		g.after(time.Minute, func() { g.deploy("early") })
		g.after(2*time.Minute, g.addPermanentHost)
		g.after(3*time.Minute, func() { g.deploy("late") })
	}},
	{name: "the registry is down", blocks: true, begin: func(g *cloud) { g.outage = true }},
	{name: "the registry is down for single use", blocks: true, spec: useOnce, begin: func(g *cloud) { g.outage = true }},
}

// groupFor creates a random group, which has had one healthy host.
func (c *cluster) groupFor(random *rand.Rand, chosen ...input) *cloud {
	spec := scale.Spec{Min: random.IntN(3) / 2, Max: 1 + random.IntN(4), Idle: 20 * time.Second, JoinTimeout: scale.DefaultJoinTimeout}
	if random.IntN(2) == 0 {
		spec.ASG = "asg"
	}
	if random.IntN(4) == 0 {
		useOnce(&spec)
	}
	for _, in := range chosen {
		if in.spec != nil {
			in.spec(&spec)
		}
	}
	g := c.group("g", spec)
	c.locked(func() { g.image = fullImage })
	c.submit("a", 1, time.Second, ci.Step{})
	elapse(2 * time.Minute)
	return g
}

// push submits up to so many steps of random lengths.
func (c *cluster) push(random *rand.Rand, most int, def ci.Step) {
	for range 1 + random.IntN(most) {
		c.submit("a", 1, longestStep-time.Duration(random.IntN(80))*time.Second, def)
	}
}

// TestProgressAndCost runs each input under both oracles. Its long form also runs each with another.
func TestProgressAndCost(t *testing.T) {
	t.Parallel()
	first := testkit.Seed(t)
	for i, in := range inputs {
		if !sampled(first, i, 3) {
			continue
		}
		for history := range uint64(1 + *histories/10) {
			random := rand.New(rand.NewPCG(first+history, uint64(i)))
			chosen := []input{in}
			other := inputs[random.IntN(len(inputs))]
			if history%2 == 1 && other.name != in.name {
				chosen = append(chosen, other)
			}
			t.Run(fmt.Sprint(in.name, "/", history), func(t *testing.T) {
				simulate(t, first+history, func(c *cluster) { troubledHistory(c, random, chosen) })
			})
		}
	}
}

func troubledHistory(c *cluster, random *rand.Rand, chosen []input) {
	g := c.groupFor(random, chosen...)
	p := watchProgress(g)
	c.locked(func() {
		p.calm = time.Now().Add(faultPeriod)
		for _, in := range chosen {
			c.t.Log(in.name)
			in.begin(g)
			p.calm = p.calm.Add(in.lingers)
		}
	})
	slots := g.spec.Slots
	idle := g.spec.Idle
	for range 3 {
		c.push(random, 2*slots, demanding)
		elapse(faultPeriod / 3)
	}
	c.locked(g.heal)
	c.push(random, 2*slots, demanding)
	p.awaitRest(idle)
	c.locked(func() {
		ideal, _ := idealCost(c.steps, g.spec, slots)
		limit := int(costMargin*float64(ideal)) + 1 + g.spec.Min + bootsPerFault*c.injected
		for _, s := range c.steps {
			if s.rejected {
				limit += 3 // its retries
			}
		}
		if g.created > limit {
			c.t.Errorf("cost: %d boots after %d faults, but the ideal without them is %d\n%s", g.created, c.injected, ideal, c.describe())
		}
	})
}

package scaler_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

const bootTime = 45 * time.Second

// cloud has the machines of one group, and judges what is done to them. It is guarded by the cluster's lock.
type cloud struct {
	*cluster
	key      scale.Key
	spec     scale.Spec
	existing map[string]*machine
	created  int
	billed   time.Duration

	refuses    bool // to create machines
	soldOut    bool // an Auto Scaling group keeps trying
	stopFails  bool
	startTakes time.Duration
	bootDelay  time.Duration
	stopTakes  time.Duration
	lateBy     time.Duration // when a former leader's start creates its machine; random if zero
	listLag    time.Duration
	calls      int // of start, in progress
	desired    int
	refusal    string
	image      func(*ci.Agent)           // what a healthy agent has beyond the defaults
	prepare    func(*machine, *ci.Agent) // changes a new machine or its agent
}

type machine struct {
	cloud    *cloud
	name     string
	created  time.Time
	lastBusy time.Time
	agents   []ci.AgentID
	running  int
	steps    int
	off      bool
	offSince time.Time
	leaving  bool // its agent leaves right after its join
	broken   bool // it rejects its steps
	// A driver that both ignores a stop and hides the machine leaves no way to know of it, so each machine gets one kind of lie.
	stubborn bool
}

func (c *cluster) newCloud(name string, spec scale.Spec) *cloud {
	return &cloud{
		cluster: c, key: scale.KeyOf(pool, name), spec: spec, existing: map[string]*machine{},
		image: func(*ci.Agent) {}, prepare: func(*machine, *ci.Agent) {},
	}
}

func (c *cloud) names() []string { return slices.Sorted(maps.Keys(c.existing)) }

func (c *cloud) create(name, token string) {
	m := c.existing[name]
	if m == nil {
		m = &machine{cloud: c, name: name, created: time.Now(), stubborn: c.fault()}
		c.existing[name] = m
		c.created++
	}
	if len(c.existing) > c.spec.Max {
		c.t.Errorf("%s has %d machines at %s, and a maximum of %d", c.key, len(c.existing), c.now(), c.spec.Max)
	}
	if c.fault() {
		return // it never joins
	}
	c.after(bootTime+c.bootDelay, func() { c.join(m, token) })
	if c.fault() { // it joins twice, perhaps before the driver lists it
		c.after(c.upTo(2*bootTime), func() { c.join(m, token) })
	}
}

func (c *cloud) join(m *machine, token string) {
	name := fmt.Sprint("agent", len(c.machines))
	a := ci.Agent{
		ID: ci.AgentID(name), Name: name, BootID: "b", Queues: []string{"default"}, Executors: []string{ci.ExecutorProcess},
		Slots: 4, Capacity: ci.Resources{MilliCPU: 16_000, Memory: 15 << 30}, Tags: map[string]string{scale.TagInstance: m.name},
		Capabilities: ci.BaselineCapabilities(),
	}
	if m.off || !c.try(&state.AdmitNode{Node: ci.Node{ID: name, Role: ci.NodeAgent, Key: name}, Hash: token}) {
		return
	}
	c.machines[a.ID] = m
	c.image(&a)
	c.prepare(m, &a)
	failing := a.Failing
	a.Failing = false // only a heartbeat reports it
	if !c.try(&state.RegisterAgent{Agent: a}) {
		return
	}
	m.agents = append(m.agents, a.ID)
	m.lastBusy = time.Now()
	if token != "pool" && len(m.agents) > 1 {
		c.t.Errorf("two agents have joined as %s", m.name)
	}
	if a.Has(ci.ExecutorDocker) {
		c.startProxy(a.ID)
	}
	heartbeat := &state.AgentRefuses{ID: a.ID, Incarnation: 1, Why: c.firstRefusal}
	if m.leaving {
		heartbeat.Why = "it is about to end"
		c.after(16*time.Second, func() { c.try(&state.LeaveAgent{ID: a.ID, Incarnation: 1}) })
	}
	if failing || c.fault() {
		heartbeat.Why = ci.UnhealthyPrefix + "its disk hangs"
		heartbeat.Failing = true
	}
	c.after(100*time.Millisecond, func() { c.try(heartbeat) })
	if c.fault() { // a spot interruption
		c.after(c.upTo(10*time.Minute), func() { c.powerOff(m, 0) })
	}
}

// stop is a deliberate powerOff.
func (c *cloud) stop(m *machine, takes time.Duration) {
	for _, agent := range m.agents {
		if !m.off && len(c.store.View().AttemptsOf(agent)) > 0 {
			c.t.Errorf("%s was stopped with a running step", m.name)
		}
	}
	c.powerOff(m, takes)
}

func (c *cloud) powerOff(m *machine, takes time.Duration) {
	if m.off {
		return
	}
	m.off = true
	m.offSince = time.Now()
	c.billed += time.Since(m.created)
	remove := func() {
		delete(c.existing, m.name)
		c.launch()
	}
	if takes == 0 {
		remove()
	} else {
		c.after(takes, remove)
	}
	for _, agent := range m.agents {
		c.after(15*time.Second, func() { c.try(&state.AgentSilent{ID: agent}) })
	}
}

var errCloud = errors.New("the cloud has failed")

// call runs a driver's effect. It can be slow, and can fail or lose its leader before or after the effect.
func (c *cloud) call(ctx context.Context, effect func() error) (err error) {
	delay := 10 * time.Millisecond
	c.locked(func() {
		if c.fault() {
			delay = c.upTo(20 * time.Second)
		}
	})
	retry.Pause(ctx, delay)
	if c.killPoint(ctx) != nil {
		return ctx.Err()
	}
	c.locked(func() {
		switch {
		case c.fault():
			err = ci.Errorf(ci.Unavailable, "rate exceeded")
		case c.fault():
			err = cmp.Or(effect(), errCloud)
		default:
			err = effect()
		}
	})
	retry.Pause(ctx, delay) // the answer is old when it arrives
	return cmp.Or(c.killPoint(ctx), err)
}

// program is a driver of the kind that --command runs.
type program struct{ *cloud }

var foreignMachines = []string{"database-1", scale.IDPrefix("another cluster", scale.KeyOf(pool, "g")) + "aaaaaaaaaa"}

func (p program) List(ctx context.Context) (listing scale.Listing, err error) {
	err = p.call(ctx, func() error {
		listing.Machines = slices.Clone(foreignMachines)
		for _, other := range p.clouds { // one program may serve all groups
			for name, m := range other.existing {
				if time.Since(m.created) < p.listLag {
					continue
				}
				if m.stubborn || !p.fault() {
					listing.Machines = append(listing.Machines, name)
				}
			}
		}
		return nil
	})
	return listing, err
}

func (p program) Start(ctx context.Context, name, token string) error {
	var takes time.Duration
	var term context.Context
	p.locked(func() {
		takes = p.startTakes
		term = p.term
		p.calls++
		if takes > 0 {
			p.injected++
		}
	})
	defer p.locked(func() { p.calls-- })
	retry.Pause(ctx, takes)
	done := false
	err := p.call(ctx, func() error {
		done = true
		if p.refuses || p.soldOut {
			p.injected++
			return errCloud
		}
		if !p.fault() { // otherwise it reports a machine that does not exist
			p.create(name, token)
		}
		return nil
	})
	interrupted := errors.Is(err, context.Canceled) // any other result means that the program has exited
	outlivesLeader := interrupted && term.Err() != nil
	if !done && outlivesLeader {
		p.locked(func() { p.after(cmp.Or(p.lateBy, p.upTo(time.Minute)), func() { p.create(name, token) }) })
	}
	return err
}

func (c *cloud) delayStop(ctx context.Context) {
	var takes time.Duration
	c.locked(func() { takes = c.stopTakes })
	retry.Pause(ctx, takes)
}

func (p program) Stop(ctx context.Context, name string) error {
	if !scale.HasPrefix(name, scale.IDPrefix("c", p.key)) {
		p.t.Errorf("group %s stops the foreign machine %s", p.key, name)
	}
	p.delayStop(ctx)
	return p.call(ctx, func() error {
		if p.stopFails {
			return errCloud
		}
		m := p.existing[name]
		if m == nil {
			return nil
		}
		ignored := m.stubborn && p.random.IntN(2) == 0
		if !ignored {
			p.stop(m, 0)
		}
		return nil
	})
}

// autoScaling is an Auto Scaling group whose instances are protected from scale-in.
type autoScaling struct{ *cloud }

func (c *cloud) inService() (n int) {
	for _, m := range c.existing {
		if !m.off {
			n++
		}
	}
	return n
}

const noCapacity = "insufficient capacity"

func (c *cloud) launch() {
	for c.inService() < c.desired {
		if c.soldOut {
			c.injected++
			c.refusal = noCapacity
			c.after(time.Minute, c.launch)
			return
		}
		if c.refuses || c.fault() {
			c.injected++
			c.refusal = "quota exceeded"
			return
		}
		c.refusal = ""
		c.create(fmt.Sprintf("i-%s%04d", c.spec.ASG, c.created), "pool")
	}
}

func (a autoScaling) List(ctx context.Context) (listing scale.Listing, err error) {
	err = a.call(ctx, func() error {
		listing = scale.Listing{Machines: a.names(), Desired: a.desired, Refusal: a.refusal}
		listing.Retrying = a.refusal == noCapacity
		listing.Leaving = slices.DeleteFunc(a.names(), func(name string) bool { return !a.existing[name].off })
		return nil
	})
	return listing, err
}

func (a autoScaling) Resize(ctx context.Context, machines int) error {
	return a.call(ctx, func() error {
		a.desired = machines
		a.refusal = ""
		a.after(time.Second, a.launch)
		return nil
	})
}

func (a autoScaling) Stop(ctx context.Context, name string) error {
	a.delayStop(ctx)
	return a.call(ctx, func() error {
		m := a.existing[name]
		if m != nil && !m.off {
			a.desired = max(a.desired-1, 0)
			a.stop(m, 20*time.Second)
		}
		return nil
	})
}

func (c *cloud) every(interval time.Duration, f func()) {
	c.after(interval, func() {
		f()
		c.every(interval, f)
	})
}

// edit saves the group's settings, as `pool scale` does. It needs the lock.
func (c *cloud) edit(change func(*scale.Spec)) {
	change(&c.spec)
	c.must(&state.PutScaleGroup{Pool: pool, Group: c.scaling().Group(c.key).Name, Spec: c.spec})
}

func (c *cloud) refresh() { c.must(&state.RefreshScaleGroups{Pool: pool}) }

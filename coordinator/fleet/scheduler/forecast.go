package scheduler

import (
	"slices"
	"sort"
	"strconv"

	"github.com/slipway-ci/slipway/coordinator/fleet/queue"
	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Forecast returns the hosts that the waiting steps need. It returns false unless this member leads.
func (s *Scheduler) Forecast(v *state.View) (scale.Forecast, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.leading || s.planner.passes == s.planner.firstPass {
		return scale.Forecast{}, false
	}
	return s.planner.forecast(v, s.deps.Now()), true
}

// Passed receives a value after the scheduler has handled a change of the state. It is for one reader.
func (s *Scheduler) Passed() <-chan struct{} { return s.passed }

// packing is a dry run of the queue on a copy of the fleet, to which it adds the hosts that are
// starting and then new ones. It uses the same order, quotas and obstacles as a real pass.
type packing struct {
	scale.Forecast
	fleet  *Fleet
	open   []*Host // with a free slot
	added  int
	opened map[*scale.Host]bool // the starting hosts that have been added
}

// forecast packs the steps that could run now. Its cost grows with the hosts and lanes, not with the queue.
func (t *planner) forecast(v *state.View, now ci.ClusterTime) scale.Forecast {
	p := t.newPacking(v, now)
	quota := &quotas{view: v}
	packed := map[*lane]int{}
	t.unpacked = map[*lane]*WhyNot{}
	t.packed = map[ci.AttemptID]*scale.Host{}
	t.packedFleet = p.fleet
	order := rounds{fleet: p.fleet, quota: quota}
	take := func(item queue.Item) bool {
		w := t.waiting[item.Attempt]
		_, taken := t.packed[item.Attempt]
		_, refused := t.unpacked[w.lane]
		if taken || refused { // in an earlier round
			return taken
		}
		n := w.request(quota)
		why, withheld := p.fleet.withholds(&n, quota)
		if withheld {
			t.unpacked[w.lane] = &why
			return false
		}
		i := p.hostFor(&n)
		if i < 0 {
			clear(w.lane.withGroups)
			t.unpacked[w.lane] = nil
			p.overflow(&n, w.lane.size-packed[w.lane])
			return false
		}
		h := p.open[i]
		admitted := order.admit(&n, h)
		if !admitted {
			return false
		}
		p.pack(w.stepKey, &n, i)
		quota.charge(n)
		packed[w.lane]++
		t.packed[item.Attempt] = h.scaled
		return true
	}
	order.run(func() { t.fair.Preview(take) })
	p.lookAhead(v, t.singleUses)
	return p.Forecast
}

func (t *planner) newPacking(v *state.View, now ci.ClusterTime) *packing {
	p := &packing{
		Forecast: scale.Forecast{
			Demand: map[scale.Key]scale.Demand{}, Needed: map[string]bool{}, InTheWay: map[string]bool{},
			Irreplaceable: map[string]bool{}, LastFence: map[ci.AgentID]uint64{},
		},
		opened: map[*scale.Host]bool{},
		fleet:  NewFleet(v, now),
	}
	p.fleet.results = t.results
	p.fleet.locks = newLockIndex()
	for step, held := range t.locks.byStep {
		p.fleet.locks.hold(step, held)
	}
	for id, k := range t.reservations {
		i, present := p.fleet.find(k.agent)
		if present && now < k.until && t.waiting[id] != nil {
			p.fleet.hosts[i].Kept = id
		}
	}
	for _, h := range p.fleet.hosts {
		p.LastFence[h.Agent.ID] = t.results[h.Agent.ID].fence
		if h.Slots > 0 {
			p.open = append(p.open, new(*p.fleet.expected(h)))
		}
	}
	slices.SortStableFunc(p.open, comparePacking)
	return p
}

// add opens an empty host of a group, and returns its index.
func (p *packing) add(expected *Host, row *scale.Host) int {
	p.added++
	h := *expected
	h.Agent = new(*h.Agent)
	h.Agent.ID = ci.AgentID("future " + strconv.Itoa(p.added))
	h.scaled = row
	p.opened[row] = true
	p.open = append(p.open, &h)
	return len(p.open) - 1
}

// hostFor returns the index of the first host that takes a step, which it may have to add, or -1.
func (p *packing) hostFor(n *Need) int {
	f := p.fleet
	f.resolve(n)
	i := slices.IndexFunc(p.open, func(h *Host) bool { return h.fits(n) && f.obstacle(n, h) == nil })
	if i < 0 {
		i = p.grow(n)
	}
	return i
}

// pack puts a step on the open host with index i.
func (p *packing) pack(step stepKey, n *Need, i int) {
	h := p.open[i]
	h.Free = h.Free.Sub(n.Resources)
	h.Slots--
	if h.Slots == 0 {
		p.open = slices.Delete(p.open, i, i+1)
	}
	p.fleet.locks.hold(step, &holder{agent: h.Agent.ID, caches: n.exclusive, commit: n.commit})
	if h.scaled != nil {
		p.Needed[h.scaled.ID] = true
		p.demand(h.scaled.Group, func(d *scale.Demand) { d.Steps++ })
	}
}

// grow adds a host for a step, and returns its index or -1. A stalled group comes last.
func (p *packing) grow(n *Need) int {
	groups := p.fleet.groups
	outlooks := make([]outlook, len(groups))
	for i, g := range groups {
		o := p.fleet.outlook(g, n)
		outlooks[i] = o
		row := p.unopened(g.coming)
		// One miss says little about the hosts that are already starting.
		if row != nil && o.likely && o.misses <= 1 {
			return p.add(o.host, row)
		}
	}
	for i, g := range groups {
		o := outlooks[i]
		if !g.stalled() && o.suits() && p.mayRequest(g) {
			return p.request(g, o)
		}
		if o.likely {
			p.try(g, o)
		}
	}
	for i, g := range groups {
		o := outlooks[i]
		row := p.unopened(g.delayed)
		switch {
		case !o.suits():
		case row != nil:
			return p.add(o.host, row)
		case p.mayRequest(g):
			return p.request(g, o)
		}
	}
	return -1
}

func (p *packing) unopened(hosts []*scale.Host) *scale.Host {
	// Hosts are opened in order.
	i := sort.Search(len(hosts), func(i int) bool { return !p.opened[hosts[i]] })
	if i == len(hosts) {
		return nil
	}
	return hosts[i]
}

func (p *packing) mayRequest(g *group) bool {
	d := p.Demand[g.Key()]
	return !g.Paused && g.allowed > d.Hosts+d.Ahead
}

func (p *packing) request(g *group, o outlook) int {
	p.demand(g.Key(), func(d *scale.Demand) { d.Hosts++ })
	return p.add(o.host, &scale.Host{Group: g.Key()})
}

// try asks for one host of a group that is paused or does not suit a step.
func (p *packing) try(g *group, o outlook) {
	inDoubt := g.Paused || (!o.suits() && g.starting == 0)
	if inDoubt && p.fleet.trialDue(g, o) {
		p.demand(g.Key(), func(d *scale.Demand) { d.Trial = true })
	}
}

// reliesOn reports whether it is a fault of a group that it cannot run a step. Otherwise the step is meant for other hosts.
func (f *Fleet) reliesOn(o outlook, n *Need) bool {
	if o.promising() {
		return true
	}
	otherGroup := slices.ContainsFunc(f.groups, func(g *group) bool { return g.Max > 0 && f.outlook(g, n).suits() })
	return !otherGroup && !f.hasHostFor(n)
}

func (f *Fleet) hasHostFor(n *Need) bool {
	return slices.ContainsFunc(f.hosts, func(h *Host) bool { return h.runs(n) && f.available(n, h) })
}

// overflow accounts for the steps of a lane for which no host is expected.
func (p *packing) overflow(n *Need, steps int) {
	f := p.fleet
	for _, g := range f.groups {
		o := f.outlook(g, n)
		if o.host == nil || !f.reliesOn(o, n) {
			continue
		}
		p.try(g, o)
		if g.allowed <= 0 && f.trialDue(g, o) {
			p.markInTheWay(g, o, n)
		}
		if o.misses > 0 {
			p.markIrreplaceable(g, n)
		}
		p.demand(g.Key(), func(d *scale.Demand) {
			d.Steps += steps
			if o.misses > 0 && g.Max > 0 { // the order of lanes varies, and the text should not
				d.Unfit = max(d.Unfit, "its latest host cannot run a waiting step: "+f.whyUnfit(g, n))
			}
		})
		steps = 0
	}
}

// markInTheWay marks a group's hosts that cannot run a step: the empty ones, and all if no other host can.
// Busy hosts are not drained for a step that a new host would probably not run either.
func (p *packing) markInTheWay(g *group, o outlook, n *Need) {
	f := p.fleet
	key := g.Key()
	starves := o.promising() && !f.hasHostFor(n)
	for _, h := range f.hosts {
		dispensable := starves || h.Slots == h.Agent.Slots
		if dispensable && h.inService() && h.scaled.Group == key && !f.expected(h).runs(n) {
			p.InTheWay[h.scaled.ID] = true
		}
	}
}

func (p *packing) markIrreplaceable(g *group, n *Need) {
	for _, h := range p.fleet.hosts {
		if h.inService() && h.scaled.Group == g.Key() && h.runs(n) {
			p.Irreplaceable[h.scaled.ID] = true
		}
	}
}

func (p *packing) demand(key scale.Key, change func(*scale.Demand)) {
	d := p.Demand[key]
	change(&d)
	p.Demand[key] = d
}

package scheduler

import (
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/coordinator/internal/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/queue"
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
	fleet *Fleet
	open  []*Host // with a free slot
	added int
}

// forecast packs the steps that could run now. Its cost grows with the hosts and lanes, not with the queue.
func (t *planner) forecast(v *state.View, now ci.ClusterTime) scale.Forecast {
	p := t.newPacking(v, now)
	quota := &quotas{view: v}
	packed := map[*lane]int{}
	t.unpacked = map[*lane]*WhyNot{}
	t.packed = map[ci.AttemptID]bool{}
	t.fair.Preview(func(item queue.Item) bool {
		w := t.waiting[item.Attempt]
		n := w.request(quota)
		why, exceeded := quota.exceeded(n)
		if exceeded {
			t.unpacked[w.lane] = &why
			return false
		}
		if !p.pack(w.stepKey, &n) {
			t.unpacked[w.lane] = nil
			p.overflow(&n, w.lane.size-packed[w.lane])
			return false
		}
		quota.charge(n)
		packed[w.lane]++
		t.packed[item.Attempt] = true
		return true
	})
	return p.Forecast
}

func (t *planner) newPacking(v *state.View, now ci.ClusterTime) *packing {
	p := &packing{
		Forecast: scale.Forecast{Demand: map[scale.Key]scale.Demand{}, Needed: map[string]bool{}, LastFence: map[ci.AgentID]uint64{}},
		fleet:    NewFleet(v, now),
	}
	p.fleet.results = t.results
	p.fleet.locks = newLockIndex()
	for step, held := range t.locks.byStep {
		p.fleet.locks.hold(step, held)
	}
	for _, h := range p.fleet.hosts {
		p.LastFence[h.Agent.ID] = t.results[h.Agent.ID].fence
		if h.Slots > 0 {
			p.open = append(p.open, h)
		}
	}
	slices.SortStableFunc(p.open, comparePacking)
	for _, g := range p.fleet.groups {
		for _, h := range g.starting {
			if !g.Paused {
				p.add(g, h)
			}
		}
	}
	return p
}

// add opens an empty host of a group, and returns its index.
func (p *packing) add(g *group, row *scale.Host) int {
	p.added++
	h := g.template
	h.Agent = new(*h.Agent)
	h.Agent.ID = ci.AgentID("future " + strconv.Itoa(p.added))
	h.scaled = row
	p.open = append(p.open, &h)
	return len(p.open) - 1
}

// pack puts a step on the first host that takes it, and reports whether there is one.
func (p *packing) pack(step stepKey, n *Need) bool {
	f := p.fleet
	f.setExclusion(n)
	i := slices.IndexFunc(p.open, func(h *Host) bool { return h.fits(n) && f.obstacle(n, h) == noObstacle })
	if i < 0 {
		i = p.request(n)
	}
	if i < 0 {
		return false
	}
	h := p.open[i]
	h.Free = h.Free.Sub(n.Resources)
	h.Slots--
	if h.Slots == 0 {
		p.open = slices.Delete(p.open, i, i+1)
	}
	f.locks.hold(step, &holder{agent: h.Agent.ID, caches: n.exclusive, commit: n.commit})
	if h.scaled != nil {
		p.Needed[h.scaled.ID] = true
		p.demand(h.scaled.Group, func(d *scale.Demand) { d.Steps++ })
	}
	return true
}

// request adds a host of the first group that can deliver one for a step. It returns its index, or -1.
func (p *packing) request(n *Need) int {
	for _, g := range p.fleet.groups {
		if g.allowed > p.Demand[g.Key()].Hosts && p.fleet.delivers(g, n) {
			p.demand(g.Key(), func(d *scale.Demand) { d.Hosts++ })
			return p.add(g, &scale.Host{Group: g.Key()})
		}
		if g.Paused && g.suits(n) {
			p.demand(g.Key(), func(d *scale.Demand) { d.Trial = true })
		}
	}
	return -1
}

// overflow accounts for the steps of a lane for which no host can start.
func (p *packing) overflow(n *Need, steps int) {
	groups := p.fleet.groups
	i := slices.IndexFunc(groups, func(g *group) bool { return g.suits(n) })
	if i >= 0 {
		p.demand(groups[i].Key(), func(d *scale.Demand) { d.Steps += steps })
		return
	}
	for _, g := range groups {
		// A restore can set cluster time back.
		old := g.Profile != nil && p.fleet.now.Sub(g.Profile.Updated).Abs() >= scale.ProfileTrust
		if old && g.optimistic.matches(n) {
			p.demand(g.Key(), func(d *scale.Demand) { d.Trial = true })
		}
	}
}

func (p *packing) demand(key scale.Key, change func(*scale.Demand)) {
	d := p.Demand[key]
	change(&d)
	p.Demand[key] = d
}

// explainScaling adds the latest forecast for a step to the explanation of the present hosts.
func (t *planner) explainScaling(v *state.View, w *waiting, present WhyNot) WhyNot {
	if len(t.fleet.groups) == 0 || present.Code == ci.WaitTenantQuota {
		return present
	}
	quota, overflow := t.unpacked[w.lane]
	overflow = overflow && !t.packed[w.attempt.ID]
	if overflow && quota != nil {
		return WhyNot{Code: quota.Code, Message: "with the steps ahead of it, " + quota.Message, Detail: quota.Detail}
	}
	why, cached := w.lane.withGroups[overflow]
	if !cached {
		n := w.request(&quotas{view: v})
		why = t.fleet.explainGroups(&n, present, overflow)
		w.lane.withGroups[overflow] = why
	}
	return why
}

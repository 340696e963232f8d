package scheduler

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
)

// Host is an agent and its free capacity.
type Host struct {
	Agent *ci.Agent
	Pool  ci.Pool // determines which tenants the agent serves
	Free  ci.Resources
	Slots int
	Kept  ci.AttemptID // the attempt that the host is reserved for; empty if it is not reserved

	hosting *hosting // nil if its pool is in no environment
	arch    string
	proxy   bool // it has reported its proxy
	reached bool // Fleet.reachable has been true for it

	scaled *scale.Host // nil unless it is in a group
	grade  grade       // of its group
	barred string      // see state.Scaling.Bars
}

// Fleet is the agents and their free capacity, from which placements are subtracted. The
// scheduler keeps one for its term and reads only the agents that change.
type Fleet struct {
	hosts  []*Host // sorted by ID, so that placement is deterministic
	hosted map[string]*hosting
	groups []*group
	arches archChoices
	now    ci.ClusterTime
	next   ci.ClusterTime // when the next pass is due even if nothing changes; 0 is never

	improved []*Host      // hosts that may now take a step that they refused in the last pass
	charged  []ci.AgentID // agents with placements that may not have been committed
	reserved []*Host
	open     []*Host // the buffer of openHosts

	reachable func(ci.AgentID) bool // optional; see Deps.Reachable

	// Indexes shared with the planner. Only needs built by the planner use them.
	locks   *lockIndex
	results resultIndex
}

// NewFleet reads the agents and their load from the state.
func NewFleet(v *state.View, now ci.ClusterTime) *Fleet {
	f := &Fleet{now: now, hosted: hostingByPool(v)}
	for _, a := range v.Agents() {
		f.hosts = append(f.hosts, new(f.read(v, a)))
	}
	f.improved = slices.Clone(f.hosts)
	f.readGroups(v)
	return f
}

func (f *Fleet) read(v *state.View, a *ci.Agent) Host {
	load := v.Load(a.ID)
	h := Host{Agent: a, arch: platform.Arch(a), Free: a.Capacity.Sub(load.Resources), Slots: a.Slots - load.Slots, proxy: v.Host(a.ID) != nil}
	if p := v.Pool(a.Pool); p != nil { // an agent without a pool serves no tenant
		h.Pool, h.hosting = *p, f.hosted[p.Name]
	}
	h.scaled = state.ScalingOf(v).HostOf(a.ID)
	if h.scaled != nil {
		h.grade = gradeOf(h.Pool, state.ScalingOf(v).Group(h.scaled.Group).Shape)
	}
	h.barred = state.ScalingOf(v).Bars(a)
	return h
}

// refresh reads these agents again, and those that the last pass placed steps on.
func (f *Fleet) refresh(v *state.View, ids []ci.AgentID) {
	for _, id := range slices.Concat(ids, f.charged) {
		a := v.Agent(id)
		i, known := f.find(id)
		switch {
		case a == nil && known:
			f.hosts[i].Agent = &ci.Agent{ID: id, State: ci.AgentGone} // improved and reserved may still list the host
			f.improved = append(f.improved, f.hosts[i])               // a step that waited for it may now go elsewhere
			f.hosts = slices.Delete(f.hosts, i, i+1)
			f.arches.valid = false
		case a == nil:
		case !known:
			f.hosts = slices.Insert(f.hosts, i, new(f.read(v, a)))
			f.improved = append(f.improved, f.hosts[i])
			f.arches.valid = false
		default:
			h, now := f.hosts[i], f.read(v, a)
			if now.Kept, now.reached = h.Kept, h.reached; now != *h {
				f.arches.valid = f.arches.valid && h.offersSame(&now)
				*h = now
				f.improved = append(f.improved, h)
			}
		}
	}
	f.charged = f.charged[:0]
}

// markImproved makes the next pass try a host again, although its row and its load are unchanged.
func (f *Fleet) markImproved(id ci.AgentID) {
	i, known := f.find(id)
	if known {
		f.improved = append(f.improved, f.hosts[i])
	}
}

// refreshAll reads every agent again.
func (f *Fleet) refreshAll(v *state.View) {
	var ids []ci.AgentID
	for _, h := range f.hosts {
		ids = append(ids, h.Agent.ID)
	}
	f.refresh(v, ids)
}

// beginPass releases the reserved hosts, and returns the hosts that may have improved since the last pass.
func (f *Fleet) beginPass(now ci.ClusterTime) []*Host {
	for _, h := range f.reserved {
		h.Kept = ""
	}
	improved := slices.Concat(f.improved, f.reserved)
	slices.SortFunc(improved, func(a, b *Host) int { return cmp.Compare(a.Agent.ID, b.Agent.ID) })
	f.now, f.next, f.improved, f.reserved = now, 0, nil, nil
	return slices.Compact(improved)
}

// openHosts returns the hosts that take work and have a free slot, and an upper bound of the steps that they can take now.
// The list is valid until the next call.
func (f *Fleet) openHosts() (open []*Host, slots int) {
	open = f.open[:0]
	for _, h := range f.hosts {
		if h.Slots > 0 && h.Agent.TakesWork() {
			open = append(open, h)
			slots += h.Slots
		}
	}
	f.open = open
	return open, slots
}

// reserve holds a host for one attempt until the next pass.
func (f *Fleet) reserve(h *Host, id ci.AttemptID) {
	h.Kept, f.reserved = id, append(f.reserved, h)
}

func (f *Fleet) find(id ci.AgentID) (int, bool) {
	return slices.BinarySearchFunc(f.hosts, id, func(h *Host, id ci.AgentID) int { return cmp.Compare(h.Agent.ID, id) })
}

// wakeAt requests another pass no later than t.
func (f *Fleet) wakeAt(t ci.ClusterTime) {
	if f.next == 0 || t < f.next {
		f.next = t
	}
}

package scheduler

import (
	"cmp"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Host is an agent and what of it is free.
type Host struct {
	Agent *ci.Agent
	Pool  ci.Pool // whose steps it runs
	Free  ci.Resources
	Slots int
	Kept  ci.AttemptID // takes no other until this one fits; empty for none

	hosting *hosting // nil if its pool is in no environment
	proxy   bool     // it has reported its proxy
	reached bool     // Fleet.reachable has been true for it
}

// Fleet is the agents and their free capacity, from which placements are subtracted. The
// scheduler keeps one for its term and reads only the agents that change.
type Fleet struct {
	hosts  []*Host // by id, so that equal inputs give equal places
	hosted map[string]*hosting
	now    ci.ClusterTime
	next   ci.ClusterTime // when some agent may be asked that may not now; 0 is never

	improved []*Host      // those that may take a step which they refused in the last pass
	charged  []ci.AgentID // those with placements that the state may not have accepted
	kept     []*Host

	reachable func(ci.AgentID) bool // optional; see Deps.Reachable

	// The term's indexes, for the needs that it builds.
	locks   *lockIndex
	results resultIndex
}

// NewFleet reads the agents and what they carry.
func NewFleet(v *state.View, now ci.ClusterTime) *Fleet {
	f := &Fleet{now: now, hosted: hostingByPool(v)}
	for _, a := range v.Agents() {
		f.hosts = append(f.hosts, new(f.read(v, a)))
	}
	f.improved = slices.Clone(f.hosts)
	return f
}

func (f *Fleet) read(v *state.View, a *ci.Agent) Host {
	load := v.Load(a.ID)
	h := Host{Agent: a, Free: a.Capacity.Sub(load.Resources), Slots: a.Slots - load.Slots, proxy: v.Host(a.ID) != nil}
	if p := v.Pool(a.Pool); p != nil { // an agent without a pool serves no tenant
		h.Pool, h.hosting = *p, f.hosted[p.Name]
	}
	return h
}

// refresh reads these agents again, and those that the last pass placed steps on.
func (f *Fleet) refresh(v *state.View, ids []ci.AgentID) {
	for _, id := range slices.Concat(ids, f.charged) {
		a := v.Agent(id)
		i, known := f.find(id)
		switch {
		case a == nil && known:
			f.hosts[i].Agent = &ci.Agent{ID: id, State: ci.AgentGone} // improved and kept may list it
			f.improved = append(f.improved, f.hosts[i])               // a step that waited for it may now go elsewhere
			f.hosts = slices.Delete(f.hosts, i, i+1)
		case a == nil:
		case !known:
			f.hosts = slices.Insert(f.hosts, i, new(f.read(v, a)))
			f.improved = append(f.improved, f.hosts[i])
		default:
			h, now := f.hosts[i], f.read(v, a)
			if now.Kept, now.reached = h.Kept, h.reached; now != *h {
				*h = now
				f.improved = append(f.improved, h)
			}
		}
	}
	f.charged = f.charged[:0]
}

// improve makes the next pass try a host again, although its row and its load are the same.
func (f *Fleet) improve(id ci.AgentID) {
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

// beginPass releases the kept hosts, and returns the hosts that may have improved since the last pass.
func (f *Fleet) beginPass(now ci.ClusterTime) []*Host {
	for _, h := range f.kept {
		h.Kept = ""
	}
	improved := slices.Concat(f.improved, f.kept)
	slices.SortFunc(improved, func(a, b *Host) int { return cmp.Compare(a.Agent.ID, b.Agent.ID) })
	f.now, f.next, f.improved, f.kept = now, 0, nil, nil
	return slices.Compact(improved)
}

// keep reserves a host for one attempt until the next pass.
func (f *Fleet) keep(h *Host, id ci.AttemptID) {
	h.Kept, f.kept = id, append(f.kept, h)
}

func (f *Fleet) find(id ci.AgentID) (int, bool) {
	return slices.BinarySearchFunc(f.hosts, id, func(h *Host, id ci.AgentID) int { return cmp.Compare(h.Agent.ID, id) })
}

// host returns a host that the fleet has.
func (f *Fleet) host(id ci.AgentID) *Host {
	i, _ := f.find(id)
	return f.hosts[i]
}

// wake asks for another pass at t.
func (f *Fleet) wake(t ci.ClusterTime) {
	if f.next == 0 || t < f.next {
		f.next = t
	}
}

package scheduler

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// rounds gives a scaled host first to the steps that have the fewest alternatives to it, so that a small step
// does not take the host that was started for a large one. Passes and forecasts both use it.
//
// An alternative is an earlier group that can provide a host for the step. A step that has some is deferred to a
// later round of the same pass, and takes what is left then. It cannot starve, because it keeps its turn for the
// hosts of its first such group.
type rounds struct {
	fleet *Fleet
	quota *quotas
	// allowed is how many alternatives a step may have in this round, and next the fewest that a deferred step has.
	allowed  int
	next     int
	deferred []Need
}

// run calls round until it defers no step.
func (r *rounds) run(round func()) {
	round()
	for len(r.deferred) > 0 {
		for _, n := range r.deferred {
			r.quota.refund(n)
		}
		r.deferred = nil
		r.allowed = r.next
		round()
	}
}

// admit reports whether a step may take a host in this round. Otherwise it defers the step, which keeps its
// share of the quota meanwhile.
func (r *rounds) admit(n *Need, h *Host) bool {
	alternatives := r.fleet.alternatives(n, h)
	if alternatives <= r.allowed {
		return true
	}
	if len(r.deferred) == 0 || alternatives < r.next {
		r.next = alternatives
	}
	r.deferred = append(r.deferred, *n)
	r.quota.charge(*n)
	return false
}

// alternatives counts the groups before a host's own that can provide another host for a step.
func (f *Fleet) alternatives(n *Need, h *Host) (count int) {
	if h.scaled == nil {
		return 0
	}
	for _, g := range f.groups {
		if !g.serves(n) {
			continue
		}
		if g.Key() == h.scaled.Group {
			break
		}
		working := g.DriverError == "" && !g.stalled()
		starts := working && f.delivers(g, n)
		if starts || f.hasSettlingHost(g, n) {
			count++
		}
	}
	return count
}

// hasSettlingHost reports whether a host of the group has just joined, and is expected to take the step.
func (f *Fleet) hasSettlingHost(g *group, n *Need) bool {
	return slices.ContainsFunc(g.joined, func(id ci.AgentID) bool {
		i, present := f.find(id)
		return present && f.settles(f.hosts[i]) && f.obstacle(n, f.expected(f.hosts[i])) == nil
	})
}

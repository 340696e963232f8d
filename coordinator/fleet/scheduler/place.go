// Package scheduler assigns waiting steps to agents, and explains why a step is still waiting.
package scheduler

import (
	"slices"

	"github.com/slipway-ci/slipway/shared/ci"
)

// WhyNot explains a refusal.
type WhyNot struct {
	Code    ci.WaitCode
	Message string
	Detail  string
}

// choose returns the best of the candidates that take a step, or nil. In order of priority, it prefers an agent that:
//   - is reachable
//   - is not in n.Avoid, or else is early in it
//   - runs no step that may hold this step's exclusive caches
//   - has private engines, for a build or an Actions job
//   - has the cache versions that the step inherits
//   - has the step's caches and engine
//   - lets scaled hosts become idle; see comparePacking
//   - ran the step last
//   - has the most free slots, then the most free memory
func (f *Fleet) choose(n *Need, candidates []*Host) *Host {
	var best *Host
	for _, h := range candidates {
		// The cheapest checks come first.
		if !h.fits(n) {
			continue
		}
		if !h.reached && f.reachable != nil {
			h.reached = f.reachable(h.Agent.ID)
		}
		if (best == nil || f.better(n, h, best)) && f.obstacle(n, h) == nil {
			best = h
		}
	}
	return best
}

// charge subtracts a step from a host's free capacity.
func (f *Fleet) charge(n *Need, h *Host) {
	h.Free = h.Free.Sub(n.Resources)
	h.Slots--
	f.charged = append(f.charged, h.Agent.ID)
}

func (f *Fleet) better(n *Need, a, b *Host) bool {
	if a.reached != b.reached {
		return a.reached
	}
	avoidance := slices.Index(n.Avoid, a.Agent.ID) - slices.Index(n.Avoid, b.Agent.ID)
	if avoidance != 0 {
		return avoidance < 0
	}
	if len(n.exclusive) > 0 && f.locks.mayBlock(n, a.Agent.ID) != f.locks.mayBlock(n, b.Agent.ID) {
		return f.locks.mayBlock(n, b.Agent.ID)
	}
	if n.fallback() != "" && a.privateEngines() != b.privateEngines() {
		return a.privateEngines()
	}
	if n.holders.versions != nil && n.holders.rate(a) != n.holders.rate(b) {
		return n.holders.rate(a) > n.holders.rate(b)
	}
	if x, y := n.Cached[a.Agent.ID], n.Cached[b.Agent.ID]; x != y {
		return x > y
	}
	order := comparePacking(a, b)
	if order != 0 {
		return order < 0
	}
	if x, y := a.Agent.ID == n.Warm, b.Agent.ID == n.Warm; x != y {
		return x
	}
	if a.Slots != b.Slots {
		return a.Slots > b.Slots
	}
	return a.Free.Memory > b.Free.Memory
}

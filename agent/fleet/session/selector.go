package session

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

// Coordinator is a coordinator's address and its distance from the agent.
type Coordinator struct {
	Addr     string
	Distance Distance
	// Balancer marks an address that may be the agent's only route: the operator gave it, no coordinator
	// advertises it, and gossip finds no coordinator.
	Balancer bool
}

// Distance ranks coordinators. Lower values are preferred.
type Distance int

// Distances, nearest first. A Listed coordinator is known only from configured or saved addresses, and is a
// fallback for when gossip knows none.
const (
	SameZone Distance = iota
	OtherZone
	Listed
)

// After a failure, a coordinator has a cooldown during which others are preferred. The cooldown grows with
// each failure to prevent flapping.
const (
	initialCooldown = 10 * time.Second
	maxCooldown     = 10 * time.Minute
	// stableAfter is how long a connection must last to reset the failure count.
	stableAfter = time.Minute
)

// selector chooses the nearest coordinator that is not in cooldown. If all are, it chooses the one that
// failed longest ago. After a failure, every other try goes to a Balancer, whatever its cooldown.
type selector struct {
	failed map[string]failure
	// balancerNext is set by a failure, unless that was a failed try of a Balancer.
	balancerNext bool
}

type failure struct {
	at    time.Time
	count int
}

func (f failure) inCooldown(now time.Time) bool {
	if f.count == 0 {
		return false
	}
	return now.Sub(f.at) < retry.Backoff{Initial: initialCooldown, Max: maxCooldown}.Delay(f.count-1)
}

// next returns the address of the next connection, or false if all is empty.
func (r *selector) next(all []Coordinator, now time.Time) (Coordinator, bool) {
	balancers := slices.DeleteFunc(slices.Clone(all), func(c Coordinator) bool { return !c.Balancer })
	if r.balancerNext && len(balancers) > 0 {
		all = balancers
	}
	r.balancerNext = false
	return r.pick(all, now)
}

// recordLoss records that the connection that next has chosen failed after d.
func (r *selector) recordLoss(to Coordinator, d time.Duration, now time.Time) {
	r.recordFailure(to.Addr, d, now)
	r.balancerNext = !to.Balancer || d >= stableAfter
}

// pick returns the best coordinator, or false if all is empty.
func (r *selector) pick(all []Coordinator, now time.Time) (Coordinator, bool) {
	if len(all) == 0 {
		return Coordinator{}, false
	}
	order := slices.Clone(all)
	// Break ties randomly to spread a zone's agents across its coordinators.
	rand.Shuffle(len(order), func(i, j int) { order[i], order[j] = order[j], order[i] })
	slices.SortStableFunc(order, func(a, b Coordinator) int {
		fa, fb := r.failed[a.Addr], r.failed[b.Addr]
		ra, rb := fa.inCooldown(now), fb.inCooldown(now)
		switch {
		case ra && rb:
			return fa.at.Compare(fb.at)
		case ra != rb:
			return cmp.Compare(btoi(ra), btoi(rb))
		default:
			return cmp.Compare(a.Distance, b.Distance)
		}
	})
	return order[0], true
}

func btoi(b bool) int {
	if b {
		return 1
	}
	return 0
}

// nearer returns a coordinator in the agent's zone that is not in cooldown. It returns false if there is
// none, or if addr is already in that zone.
func (r *selector) nearer(all []Coordinator, addr string, now time.Time) (Coordinator, bool) {
	for _, c := range all {
		if c.Addr == addr && c.Distance == SameZone {
			return Coordinator{}, false
		}
	}
	near := slices.DeleteFunc(slices.Clone(all), func(c Coordinator) bool {
		return c.Distance != SameZone || r.failed[c.Addr].inCooldown(now)
	})
	return r.pick(near, now)
}

// recordFailure records that a connection or dial to addr failed after d.
func (r *selector) recordFailure(addr string, d time.Duration, now time.Time) {
	if r.failed == nil {
		r.failed = map[string]failure{}
	}
	f := r.failed[addr]
	if d >= stableAfter {
		f.count = 0
	}
	f.count++
	f.at = now
	r.failed[addr] = f
}
